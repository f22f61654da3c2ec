package archive

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"lockstep/internal/backup/format"
)

// The backup follows the cluster, so seconds after a mass deletion, the newest point no longer has the topics either. This file
// finds the last point before the deletion.

const (
	// deletionWindow is how far back from a point the search for deletions goes. If the point has no records, there is no limit.
	deletionWindow = 24 * time.Hour
	// maxDeletionPause is the longest time between two topic deletions that count as one deletion.
	maxDeletionPause = 10 * time.Minute
)

// internalTopic matches the usual names of the internal topics of Kafka, schema registries, Streams, Connect and MirrorMaker. A
// script that deletes "all topics" often skips them.
var internalTopic = regexp.MustCompile(`^_|-(changelog|repartition)$|connect.*[-_](configs?|offsets|status)$|\.internal$`)

// lifetime is the time range of the points in which a topic exists.
type lifetime struct {
	name            string
	firstMs, lastMs int64
	offsets         int64 // the sum of its partitions' end offsets
	internal        bool
	deleted         bool // the topic is not in the chosen point
}

func (l *lifetime) covers(ms int64) bool { return l.firstMs <= ms && ms <= l.lastMs }

// deletion is a series of topic deletions, which may span many points.
type deletion struct {
	beforeMs int64    // the time of the last point before the deletion began
	names    []string // the topics that are in that point, but not in the chosen one
	offsets  int64    // the sum of these topics' log end offsets
	isMass   bool     // these topics are over half of that point's topics, not counting internal ones
}

func (d deletion) weight() int64 { return d.offsets + int64(len(d.names)) }

func (d deletion) String() string {
	return fmt.Sprintf("--at %s has %s (%d offsets)", FormatTime(time.UnixMilli(d.beforeMs)), joinFirst(d.names, ", "), d.offsets)
}

// CheckDeletions adds a warning that lists the topics deleted shortly before the chosen point. If most topics were deleted and
// the operator has not passed --at, it returns an error instead, because only the operator knows whether that was a mistake.
func (a *Archive) CheckDeletions(ctx context.Context, c *Choice, w Selector) error {
	chosen := c.Chain[len(c.Chain)-1]
	s := &topicScan{a: a, includeIncomplete: w.Incomplete, topics: make(map[uint64]*lifetime), seen: make(map[uint64]bool)}
	if hasRecords(c.State) {
		s.sinceMs = chosen.TimeMs - deletionWindow.Milliseconds()
	}

	for _, t := range tipsOf(c.generations, chosen.Time(), !w.Incomplete) {
		if err := s.scanBranch(ctx, t); err != nil {
			return err
		}
	}
	s.markDeleted(c.State)

	var lines []string
	mass := false
	for _, d := range s.deletions() {
		lines = append(lines, d.String())
		mass = mass || d.isMass
	}

	switch {
	case mass && w.At.IsZero():
		return fmt.Errorf("most topics were deleted before the last point, so choose a point: %s; --at %s is the last point, without them",
			joinFirst(lines, "; "), FormatTime(chosen.Time()))
	case len(lines) > 0:
		c.Warnings = append(c.Warnings, "topics that were deleted before this point are not restored: "+joinFirst(lines, "; "))
	}
	return nil
}

// hasRecords reports whether a topic that is not internal was ever written to.
func hasRecords(s *format.State) bool {
	for id, t := range s.Topics {
		if sumOfEndOffsets(s, id) > 0 && !internalTopic.MatchString(t.Name) {
			return true
		}
	}
	return false
}

func sumOfEndOffsets(s *format.State, topic uint64) (sum int64) {
	for n := range s.Topics[topic].Partitions {
		sum += s.Partitions[format.TP{Topic: topic, Partition: n}].End
	}
	return sum
}

// topicScan reads the lifetimes of topics from the headers of points.
type topicScan struct {
	a                 *Archive
	sinceMs           int64
	includeIncomplete bool // incomplete points count too

	topics map[uint64]*lifetime
	times  []int64         // the times of the included points
	seen   map[uint64]bool // points, by id
}

// scanBranch reads the recent points up to t, except those that were already read as part of another branch.
func (s *topicScan) scanBranch(ctx context.Context, t tip) error {
	state := new(format.State)
	var times []int64 // the times of the consecutive points that have the same topics as state
	for o, err := range s.a.Headers(ctx, t.unseenChain(s.sinceMs, s.seen)) {
		if IsPermanent(err) { // a restore that needs this object reports it
			continue
		} else if err != nil {
			return err
		}

		if o.Name.IsSnapshot() || len(o.Topics.Set)+len(o.Topics.Deleted) > 0 {
			s.add(state, times)
			times = nil
		}
		state.Apply(o)
		s.seen[o.Name.ID] = true
		if o.Name.Complete || s.includeIncomplete {
			times = append(times, o.Name.TimeMs)
		}
	}

	s.add(state, times)
	return nil
}

// add records that the topics of state existed at the given times.
func (s *topicScan) add(state *format.State, times []int64) {
	if len(times) == 0 {
		return
	}
	s.times = append(s.times, times...)

	for id, t := range state.Topics {
		l := s.topics[id]
		if l == nil {
			l = &lifetime{name: t.Name, internal: internalTopic.MatchString(t.Name), firstMs: times[0]}
			s.topics[id] = l
		}
		l.firstMs = min(l.firstMs, times[0])
		l.lastMs = max(l.lastMs, times[len(times)-1])
		l.offsets = max(l.offsets, sumOfEndOffsets(state, id))
	}
}

// markDeleted marks the topics that are not in the chosen state. If a topic of the same name has reached the old offsets, it was
// restored, and does not count as deleted. With lower offsets, a client has merely recreated it.
func (s *topicScan) markDeleted(chosen *format.State) {
	ends := make(map[string]int64, len(chosen.Topics))
	for id, t := range chosen.Topics {
		ends[t.Name] = sumOfEndOffsets(chosen, id)
	}

	for id, l := range s.topics {
		_, exists := chosen.Topics[id]
		end, nameExists := ends[l.name]
		restored := nameExists && end >= l.offsets
		l.deleted = !exists && !restored && !chosen.Excluded[l.name]
	}
}

// deletions returns the deletions, largest first. A deletion is extended backwards only while an earlier point has more of the
// missing data, so that applications which create and delete topics all day do not extend it indefinitely.
func (s *topicScan) deletions() (all []deletion) {
	lastSeenTimes := make(map[int64]bool)
	for _, l := range s.topics {
		if l.deleted && l.lastMs >= s.sinceMs {
			lastSeenTimes[l.lastMs] = true
		}
	}
	slices.Sort(s.times)

	for _, ms := range slices.Backward(slices.Sorted(maps.Keys(lastSeenTimes))) {
		d := s.deletionAfter(ms)
		switch n := len(all) - 1; {
		case n < 0 || s.nextPointTime(all[n].beforeMs)-s.nextPointTime(ms) > maxDeletionPause.Milliseconds():
			all = append(all, d)
		case d.weight() > all[n].weight():
			d.isMass = d.isMass || all[n].isMass
			all[n] = d
		}
	}

	return largestFirst(all)
}

// largestFirst takes deletions with the newest first, and sorts them by the amount that each one removed by itself. The point
// before an early small deletion also has the topics of a later large one, but not their newest records.
func largestFirst(all []deletion) []deletion {
	ownWeight := make(map[int64]int64, len(all))
	var laterWeight int64
	for _, d := range all {
		ownWeight[d.beforeMs] = d.weight() - laterWeight
		laterWeight = d.weight()
	}

	slices.SortStableFunc(all, func(a, b deletion) int { return cmp.Compare(ownWeight[b.beforeMs], ownWeight[a.beforeMs]) })
	return all
}

// nextPointTime returns the time of the first point after ms. That dates a deletion better, as idle points are an hour apart.
func (s *topicScan) nextPointTime(ms int64) int64 {
	i, _ := slices.BinarySearch(s.times, ms+1)
	return s.times[min(i, len(s.times)-1)]
}

func (s *topicScan) deletionAfter(ms int64) deletion {
	d := deletion{beforeMs: ms}
	var deletedCount, keptCount int
	for _, l := range s.topics {
		if !l.covers(ms) {
			continue
		}

		if l.deleted {
			d.names = append(d.names, l.name)
			d.offsets += l.offsets
		}
		switch {
		case l.internal:
		case l.deleted:
			deletedCount++
		default:
			keptCount++
		}
	}

	slices.Sort(d.names)
	d.isMass = deletedCount > keptCount
	return d
}
