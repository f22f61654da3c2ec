// Package stale detects that data_dir was restored from an old copy, in which case the node may have forgotten Raft entries and
// votes.
//
// The broker provides the evidence. A node writes only committed batches to its broker, and their producer ids show that Lockstep
// wrote them. If the broker has such batches beyond the end of the node's Raft logs, those logs are out of date. A transactional
// batch names neither its topic nor the partition's sequence, so in that case the broker's batches on both sides of the committed
// log end must fit.
package stale

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/stall"
	"lockstep/kafkawire"
)

// EndsBroker is the local broker, as Ahead needs it. Any goroutine may call its methods.
type EndsBroker interface {
	foreigntopics.Listed
	LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error)
}

// aheadAtOnce is how many topics are checked in parallel. They share their requests to the broker, and the node starts neither Raft nor
// its service to clients until all are checked.
const aheadAtOnce = 1000

// Ahead describes a partition whose log on the broker is longer than the state machines say, and was written by an applier of this
// cluster. The result is empty if there is no such partition. An applier writes only what its node's Raft log has, so such a
// partition proves that the state machines come from an old copy of data_dir.
func Ahead(ctx context.Context, b EndsBroker, groups []*fsm.Group) (string, error) {
	opened := make(map[uint64]*fsm.Open)
	parts := make(map[fsm.TP]*fsm.Partition)
	for _, g := range groups {
		for id, o := range g.Topics {
			opened[id] = topics.MergeOpens(opened[id], o)
		}
		maps.Copy(parts, g.Partitions)
	}
	var mu sync.Mutex
	var found []string
	var checks errgroup.Group
	checks.SetLimit(aheadAtOnce)
	for id, o := range opened {
		checks.Go(func() error {
			ahead, err := topicAhead(ctx, b, o, func(n int32) *fsm.Partition { return parts[fsm.TP{Topic: id, Partition: n}] })
			mu.Lock()
			defer mu.Unlock()
			found = append(found, ahead...)
			return err
		})
	}
	failed := checks.Wait()
	if len(found) > 0 {
		return slices.Min(found), nil
	}
	return "", failed
}

func topicAhead(ctx context.Context, b EndsBroker, o *fsm.Open, partition func(int32) *fsm.Partition) (ahead []string, err error) {
	_, ends, err := b.LogEnds(ctx, o.Name, o.Total)
	if err == nil || errors.Is(err, broker.ErrNoTopic) {
		stall.Progress(ctx)
	}
	if errors.Is(err, broker.ErrNoTopic) {
		return nil, nil // the broker has no log that could be longer
	}
	if err != nil {
		return nil, err
	}
	for n, end := range ends {
		p := partition(n)
		if p == nil || end <= p.NextOffset {
			continue
		}
		last, err := broker.LastBatchIfAny(ctx, b, o.Name, n, end)
		if err != nil {
			return nil, err
		}
		stall.Progress(ctx)
		later := last != nil && writtenLater(p, last)
		if last != nil && omitsTopicID(p.TP.Topic, last) {
			if later, err = continuesLog(ctx, b, o, p); err != nil {
				return nil, err
			}
		}
		if later {
			ahead = append(ahead, fmt.Sprintf("%s-%d ends at offset %d on the broker, and at %d in the raft log", o.Name, n, end, p.NextOffset))
		}
	}
	return ahead, nil
}

// writtenLater reports whether a batch's producer fields show that the applier wrote it after a partition's state. A
// recovery from a lost quorum discards batches of earlier epochs on purpose.
func writtenLater(p *fsm.Partition, b kafkawire.Batch) bool {
	return partlog.Foreign(p.TP.Topic, b) == "" && p.End().Precedes(partlog.Of(b).EpochSequence())
}

// omitsTopicID reports whether Lockstep wrote a batch under a producer id that does not encode its topic.
func omitsTopicID(topic uint64, b kafkawire.Batch) bool {
	return partlog.Foreign(topic, b) == "" && !partlog.Of(b).EpochSequence().Known
}

// continuesLog reports whether the broker's longer log is a continuation of the committed log of p. Its last batch shows neither
// the topic nor the applier's sequence number, so the two batches around the partition's end decide: a foreign write or a
// duplicate marker shifts them, and an earlier topic of that name has different batches.
func continuesLog(ctx context.Context, b EndsBroker, o *fsm.Open, p *fsm.Partition) (bool, error) {
	next, err := broker.LastBatchIfAny(ctx, b, o.Name, p.TP.Partition, p.NextOffset+1)
	switch {
	case err != nil:
		return false, err
	case next != nil && !omitsTopicID(p.TP.Topic, next):
		return writtenLater(p, next), nil
	case next != nil && next.IsControl() && !isOpen(p, partlog.Of(next).Writer()), p.Epoch > 0 && p.EpochStart == p.NextOffset:
		return false, nil
	}
	own, err := broker.LastBatchIfAny(ctx, b, o.Name, p.TP.Partition, p.NextOffset)
	if err != nil {
		return false, err
	}
	if own == nil || partlog.Of(own).ByCopyProducer() || p.LastBatch.Count == 0 || p.NextOffset <= o.AdoptedEnd(p.TP.Partition) {
		return !o.Recreated && p.Epoch == 0, nil // there is nothing to compare, and no other explanation
	}
	want := p.LastBatch.Item()
	got := partlog.Of(own)
	if want.Kind == partlog.Marker {
		return got.Kind == partlog.Marker && got.Writer() == want.Writer(), nil
	}
	return partlog.Foreign(p.TP.Topic, own) == "" && got.End() == want.End() && want.Continues(got), nil
}

func isOpen(p *fsm.Partition, w partlog.Writer) bool {
	return slices.ContainsFunc(p.OpenTransactions(), func(t fsm.OpenTransaction) bool { return t.Writer == w })
}

// Newer returns a partition that an applier wrote to, and that was created after every partition that the state machines know;
// empty if there is none. A topic of an earlier cluster may look the same until it is adopted. So call it only for a data
// directory that is known to be a copy.
func Newer(ctx context.Context, b EndsBroker, groups []*fsm.Group) (string, error) {
	known := topicsKnownTo(groups)
	all, err := foreigntopics.AllTopics(ctx, b)
	if err != nil {
		return "", err
	}
	for _, t := range all {
		for n, p := range t.Partitions {
			if p.End == p.Start || n < known.adopted[t.Name] {
				continue
			}
			last, err := broker.LastBatchIfAny(ctx, b, t.Name, int32(n), p.End)
			if err != nil {
				return "", err
			}
			if last != nil && known.isNewer(t.Name, n, last) {
				return fmt.Sprintf("lockstep wrote %s-%d on the broker, and the raft log does not know it (if an earlier cluster wrote it, adopt or delete the topic before data_dir is moved)", t.Name, n), nil
			}
		}
	}
	return "", nil
}

// knownTopics is what the catalog or any Raft group knows: each may lag behind the others.
type knownTopics struct {
	newest     uint64         // id, deleted topics included
	partitions map[uint64]int // partition count by topic id
	adopted    map[string]int // partition count of adopted topics, by name; any producer may have written them
	named      map[string]int // partition count of all topics, by name
	catalog    *fsm.Catalog   // nil if no group has it
}

// isNewer reports whether Lockstep wrote a batch to a topic or partition that is newer than all known ones. A
// transactional batch's producer id does not encode its topic, so the topic's name decides.
func (k *knownTopics) isNewer(name string, partition int, b kafkawire.Batch) bool {
	if id, ours := partlog.TopicOf(b); ours {
		total, ok := k.partitions[id]
		return id > k.newest || ok && partition >= total
	}
	return omitsTopicID(0, b) && partition >= k.named[name] && (k.catalog == nil || !k.catalog.DeletedName(name))
}

func topicsKnownTo(groups []*fsm.Group) knownTopics {
	k := knownTopics{partitions: make(map[uint64]int), adopted: make(map[string]int), named: make(map[string]int)}
	add := func(id uint64, name string, partitions int, adopted bool) {
		k.newest = max(k.newest, id)
		k.partitions[id] = max(k.partitions[id], partitions)
		k.named[name] = max(k.named[name], partitions)
		if adopted {
			k.adopted[name] = k.partitions[id]
		}
	}
	for _, g := range groups {
		for id, o := range g.Topics {
			add(id, o.Name, int(o.Total), o.Adopted != nil)
		}
		if g.Catalog != nil {
			k.newest = max(k.newest, g.Catalog.NewestTopic())
			k.catalog = g.Catalog
			for id, t := range g.Catalog.Topics {
				add(id, t.Name, len(t.Groups), t.Adopted != nil)
			}
		}
	}
	return k
}
