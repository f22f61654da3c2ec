package apply

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/apply/topics"
	"lockstep/internal/broker"
	"lockstep/internal/foreigntopics"
)

// EndsBroker is the local broker, as Ahead needs it. Any goroutine may call its methods.
type EndsBroker interface {
	foreigntopics.Listed
	LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error)
}

// aheadAtOnce is how many topics are checked in parallel.
const aheadAtOnce = 8

// Ahead returns a partition whose log on the broker is longer than all groups' state machines
// say, and was written by an applier of this cluster; empty if there is none. An applier writes
// only what its node's log has. So these state machines come from an old copy of the data
// directory.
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
	var failed error
	slots := make(chan struct{}, aheadAtOnce)
	var wg sync.WaitGroup
	for id, o := range opened {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			ahead, err := topicAhead(ctx, b, o, func(n int32) *fsm.Partition { return parts[fsm.TP{Topic: id, Partition: n}] })
			mu.Lock()
			defer mu.Unlock()
			found, failed = append(found, ahead...), errors.Join(failed, err)
		})
	}
	wg.Wait()
	if len(found) > 0 {
		return slices.Min(found), nil
	}
	return "", failed
}

func topicAhead(ctx context.Context, b EndsBroker, o *fsm.Open, partition func(int32) *fsm.Partition) (ahead []string, err error) {
	_, ends, err := b.LogEnds(ctx, o.Name, o.Total)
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
		// A recovery from a lost quorum gives up batches of earlier epochs on purpose.
		if last == nil || partlog.Foreign(p.TP.Topic, last) != "" || !p.End().Precedes(partlog.Of(last).Stamp()) {
			continue
		}
		ahead = append(ahead, fmt.Sprintf("%s-%d ends at offset %d on the broker, and at %d in the raft log", o.Name, n, end, p.NextOffset))
	}
	return ahead, nil
}

// Newer returns a partition that an applier wrote to, and that was created after all that the
// state machines know; empty if there is none. A topic of an earlier cluster may look the same
// until it is adopted. So ask only about a data directory that is known to be a copy.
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
			if last == nil {
				continue
			}
			id, ours := partlog.TopicOf(last)
			if !ours {
				continue
			}
			if total, ok := known.partitions[id]; id > known.newest || ok && n >= total {
				return fmt.Sprintf("lockstep wrote %s-%d on the broker, and the raft log does not know it (if an earlier cluster wrote it, adopt or delete the topic before data_dir is moved)", t.Name, n), nil
			}
		}
	}
	return "", nil
}

// knownTopics is what the catalog or any group knows: each may lag behind the others.
type knownTopics struct {
	newest     uint64         // id, deleted topics included
	partitions map[uint64]int // how many, by id
	adopted    map[string]int // the same by name; their batches may be anyone's
}

func topicsKnownTo(groups []*fsm.Group) knownTopics {
	k := knownTopics{partitions: make(map[uint64]int), adopted: make(map[string]int)}
	add := func(id uint64, name string, partitions int, adopted bool) {
		k.newest, k.partitions[id] = max(k.newest, id), max(k.partitions[id], partitions)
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
			for id, t := range g.Catalog.Topics {
				add(id, t.Name, len(t.Groups), t.Adopted != nil)
			}
		}
	}
	return k
}
