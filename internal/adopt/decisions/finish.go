package decisions

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/sys/stall"
)

// These methods are for a broker whose cluster has ended. Each may be interrupted and repeated.

// Committer is the part of broker.Admin that finishes transactions.
type Committer interface {
	OpenProducers(ctx context.Context, topic string, partitions int32) ([]broker.Producer, error)
	CommitHanging(ctx context.Context, topic string, p broker.Producer) error
}

// FindOpen returns the open transactions of a topic: those that are committed, and those that were never decided.
func (t Table) FindOpen(ctx context.Context, b Committer, info broker.TopicInfo) (committed, undecided []broker.Producer, err error) {
	open, err := b.OpenProducers(ctx, info.Name, info.Partitions)
	for _, p := range open {
		if t.IsCommitted(writerOf(p)) {
			committed = append(committed, p)
		} else {
			undecided = append(undecided, p)
		}
	}
	return committed, undecided, err
}

// CommitOpen is FindOpen, and writes the markers of the committed transactions.
func (t Table) CommitOpen(ctx context.Context, b Committer, info broker.TopicInfo) (committed, undecided []broker.Producer, err error) {
	if committed, undecided, err = t.FindOpen(ctx, b, info); err != nil {
		return nil, nil, err
	}
	for _, p := range committed {
		if err := b.CommitHanging(ctx, info.Name, p); err != nil {
			return nil, nil, fmt.Errorf("finish a committed transaction in %s/%d: %w", info.Name, p.Partition, err)
		}
	}
	return committed, undecided, nil
}

func writerOf(p broker.Producer) partlog.Writer {
	return partlog.Header{Producer: p.ID, Epoch: p.Epoch}.Writer()
}

// OffsetsIn returns the stored offsets in a topic, sorted by group and partition. They replace those of the broker's coordinator.
func (t Table) OffsetsIn(info broker.TopicInfo) (all []broker.GroupOffset) {
	for key, o := range t.offsets {
		if key.topic == info.Name && o.isIn(info, key.partition) {
			all = append(all, broker.GroupOffset{Group: key.group, Partition: key.partition, Offset: o.Offset, Metadata: string(o.Metadata)})
		}
	}
	slices.SortFunc(all, func(a, b broker.GroupOffset) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Partition, b.Partition))
	})
	return all
}

// isIn is false for an earlier topic with the same name.
func (o *offset) isIn(info broker.TopicInfo, partition int32) bool {
	return partition < info.Partitions && (len(o.UUID) == 0 || bytes.Equal(o.UUID, info.UUID[:]))
}

const (
	// coordinatorWithin is how long a broker may take to load a group's coordinator.
	coordinatorWithin = time.Minute
	// afterTimeoutWithin replaces it once that time has passed, so that the wait does not grow with the number of groups.
	afterTimeoutWithin = 2 * time.Second
)

// RefusedOffsets are offsets of committed transactions that the broker's coordinator has not taken.
type RefusedOffsets struct {
	Group   string
	Offsets []broker.TopicOffset
	Err     error
}

// CommitOffsets gives the stored offsets to the broker's coordinator. They may be beyond the end of a log. One group must not keep
// the broker from serving, so it tries them all, and returns those that have failed.
func (t Table) CommitOffsets(ctx context.Context, b *broker.Admin) (refused []RefusedOffsets, err error) {
	topics, err := topicsByName(ctx, b)
	if err != nil {
		return nil, err
	}
	byGroup := make(map[string][]broker.TopicOffset)
	for key, o := range t.offsets {
		if o.isIn(topics[key.topic], key.partition) {
			byGroup[key.group] = append(byGroup[key.group], broker.TopicOffset{Topic: key.topic, Partition: key.partition, Offset: o.Offset, Metadata: string(o.Metadata)})
		}
	}

	within := coordinatorWithin
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		offsets := byGroup[group]
		slices.SortFunc(offsets, func(a, b broker.TopicOffset) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})

		ofGroup, cancel := stall.WithTimeout(ctx, within)
		if err := commitWithoutMembers(ofGroup, b, group, offsets); err != nil {
			refused = append(refused, RefusedOffsets{Group: group, Offsets: offsets, Err: err})
		}
		if ofGroup.Err() != nil {
			within = afterTimeoutWithin
		}
		cancel()
	}
	return refused, context.Cause(ctx)
}

// commitWithoutMembers removes the members that the broker remembers from before the migration.
func commitWithoutMembers(ctx context.Context, b *broker.Admin, group string, offsets []broker.TopicOffset) error {
	_, err := b.CommitOffsets(ctx, group, offsets)
	if !errors.Is(err, broker.ErrGroupOccupied) {
		return err
	}
	if err := b.RemoveMembers(ctx, group); err != nil {
		return err
	}
	_, err = b.CommitOffsets(ctx, group, offsets)
	return err
}

func topicsByName(ctx context.Context, b *broker.Admin) (map[string]broker.TopicInfo, error) {
	topics, err := b.Topics(ctx)
	byName := make(map[string]broker.TopicInfo)
	for _, info := range topics {
		if !info.Internal {
			byName[info.Name] = info
		}
	}
	return byName, err
}

// Partial describes committed transactions of which the broker may have only a part.
type Partial struct {
	// ID is the transactional id. It is empty for transactions that the node knew only from their markers, whose groups and other
	// partitions are unknown too.
	ID         string
	Partitions []string // that may lack records, as topic/partition
	Groups     []string // whose offsets count the transactions as done
}

// FindPartial returns the committed transactions that lack a marker on the broker, sorted by transactional id. Any records may be
// missing before that marker. hadOneNode says that the broker had every acknowledged record, so each transaction is whole.
func (t Table) FindPartial(ctx context.Context, b *broker.Admin, hadOneNode bool) ([]Partial, error) {
	if len(t.producers) == 0 || hadOneNode {
		return nil, nil
	}
	seen, err := t.describeProducers(ctx, b)
	if err != nil {
		return nil, err
	}

	byID := make(map[string]Partial)
	for id, p := range t.producers {
		lacking := p.lacking(seen[id])
		if len(lacking) > 0 {
			byID[p.ID] = Partial{p.ID, sortedOnce(byID[p.ID].Partitions, lacking), sortedOnce(byID[p.ID].Groups, p.Groups)}
		}
		if _, isNamed := byID[""]; len(p.Unlisted) > 0 && !isNamed { // nothing shows a partition that has none of its records
			byID[""] = Partial{}
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b Partial) int { return cmp.Compare(a.ID, b.ID) }), nil
}

func sortedOnce(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

type place struct {
	topic     string
	partition int32
}

func (p place) String() string { return fmt.Sprintf("%s/%d", p.topic, p.partition) }

// describeProducers returns what each partition knows of the table's producers.
func (t Table) describeProducers(ctx context.Context, b *broker.Admin) (map[int64]map[place]broker.Producer, error) {
	topics, err := topicsByName(ctx, b)
	if err != nil {
		return nil, err
	}
	seen := make(map[int64]map[place]broker.Producer)
	listed := make(map[string]bool)
	hasUnlisted := false
	for id, p := range t.producers {
		seen[id] = make(map[place]broker.Producer)
		hasUnlisted = hasUnlisted || len(p.Unlisted) > 0
		for name := range p.Topics {
			listed[name] = true
		}
	}

	for name, info := range topics {
		if !listed[name] && !hasUnlisted {
			continue
		}
		producers, err := b.Producers(ctx, name, info.Partitions)
		if errors.Is(err, broker.ErrUnsupported) { // no marker is known then
			producers, err = b.OpenProducers(ctx, name, info.Partitions)
		}
		if err != nil {
			return nil, err
		}
		for _, p := range producers {
			if seen[p.ID] != nil {
				seen[p.ID][place{name, p.Partition}] = p
			}
		}
	}
	return seen, nil
}

// lacking returns the partitions that may lack records of the producer's committed transactions.
func (p *producer) lacking(seen map[place]broker.Producer) (partitions []string) {
	for name, topic := range p.Topics {
		for partition, m := range topic.Partitions {
			at := place{name, partition}
			last, has := seen[at]
			turn := writerOf(last).Turn
			isWhole := turn > m.Turn || turn == m.Turn && last.OpenFrom < 0
			if !has || !isWhole {
				partitions = append(partitions, at.String())
			}
		}
	}

	for at, last := range seen {
		if last.OpenFrom >= 0 && p.Unlisted.has(writerOf(last).Turn) {
			partitions = append(partitions, at.String())
		}
	}
	return partitions
}
