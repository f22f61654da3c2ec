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

// The backup follows the cluster, so seconds after a mass deletion its newest point lacks the topics too. This file finds the
// point before.

const (
	// recentDeletion is how far before a point deletions are looked for. If the point has no records, all of the backup is read.
	recentDeletion = 24 * time.Hour
	// deletionPause is the longest pause between two topics of one deletion.
	deletionPause = 10 * time.Minute
)

// internalTopic matches the usual names of what Kafka, schema registries, Streams, Connect and MirrorMaker keep for themselves.
// A script that deletes "all topics" often spares them.
var internalTopic = regexp.MustCompile(`^_|-(changelog|repartition)$|connect.*[-_](configs?|offsets|status)$|\.internal$`)

// lifetime is the range of points that have a topic.
type lifetime struct {
	name            string
	firstMs, lastMs int64
	end             int64 // the sum of its partitions' end offsets
	internal        bool
	deleted         bool // the chosen point lacks it
}

func (l *lifetime) covers(ms int64) bool { return l.firstMs <= ms && ms <= l.lastMs }

// deletion is a run of deleted topics, which may span many points.
type deletion struct {
	beforeMs int64    // the last point before it began
	names    []string // the topics of that point that the chosen one lacks
	offsets  int64    // of these topics
	mass     bool     // they are most of that point's topics, without internal ones
}

func (d deletion) weight() int64 { return d.offsets + int64(len(d.names)) }

func (d deletion) String() string {
	return fmt.Sprintf("--at %s has %s (%d offsets)", FormatTime(time.UnixMilli(d.beforeMs)), joinFirst(d.names, ", "), d.offsets)
}

// CheckDeletions adds a note that names the topics which were deleted shortly before the chosen point. If that was most of
// them, and the operator has named no time, it returns an error instead: only the operator knows whether it was a mistake.
func (a *Archive) CheckDeletions(ctx context.Context, c *Choice, w Wanted) error {
	chosen := c.Chain[len(c.Chain)-1]
	s := &topicScan{a: a, incomplete: w.Incomplete, topics: make(map[uint64]*lifetime), seen: make(map[uint64]bool)}
	if hasRecords(c.State) {
		s.sinceMs = chosen.TimeMs - recentDeletion.Milliseconds()
	}

	for _, t := range tipsOf(c.generations, chosen.Time(), !w.Incomplete) {
		if err := s.branch(ctx, t); err != nil {
			return err
		}
	}
	s.markDeleted(c.State)

	var lines []string
	mass := false
	for _, d := range s.deletions() {
		lines = append(lines, d.String())
		mass = mass || d.mass
	}

	switch {
	case mass && w.At.IsZero():
		return fmt.Errorf("most topics were deleted before the last point, so choose a point: %s; --at %s is the last point, without them",
			joinFirst(lines, "; "), FormatTime(chosen.Time()))
	case len(lines) > 0:
		c.Notes = append(c.Notes, "topics that were deleted before this point are not restored: "+joinFirst(lines, "; "))
	}
	return nil
}

// hasRecords reports whether a topic that is not internal was ever written to.
func hasRecords(s *format.State) bool {
	for id, t := range s.Topics {
		if endOf(s, id) > 0 && !internalTopic.MatchString(t.Name) {
			return true
		}
	}
	return false
}

func endOf(s *format.State, topic uint64) (sum int64) {
	for n := range s.Topics[topic].Partitions {
		sum += s.Partitions[format.Place{Topic: topic, Partition: n}].End
	}
	return sum
}

// topicScan reads the lifetimes of topics from the headers of points.
type topicScan struct {
	a          *Archive
	sinceMs    int64
	incomplete bool // incomplete points count too

	topics map[uint64]*lifetime
	times  []int64         // of the points that count
	seen   map[uint64]bool // points, by id
}

// branch reads the points up to t that are recent, and that no other branch has had.
func (s *topicScan) branch(ctx context.Context, t tip) error {
	chain, _ := t.of.chain(t.Point, func(string) bool { return true }) // every gap is accepted
	fresh := slices.IndexFunc(chain, func(p Point) bool { return p.TimeMs >= s.sinceMs && !s.seen[p.ID] })
	if fresh < 0 {
		return nil
	}

	state := new(format.State)
	var unchanged []int64 // the times of the points that have the topics of state
	for o, err := range s.a.Objects(ctx, chain[lastFull(chain[:fresh+1]):]) {
		if IsPermanent(err) { // a restore that needs this object reports it
			continue
		} else if err != nil {
			return err
		}

		if o.Name.Full() || len(o.Topics.Set)+len(o.Topics.Gone) > 0 {
			s.add(state, unchanged)
			unchanged = nil
		}
		state.Apply(o)
		s.seen[o.Name.ID] = true
		if o.Name.Complete || s.incomplete {
			unchanged = append(unchanged, o.Name.TimeMs)
		}
	}

	s.add(state, unchanged)
	return nil
}

// add notes that the points of these times have the topics of state.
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
		l.end = max(l.end, endOf(state, id))
	}
}

// markDeleted marks the topics that the chosen state lacks. A name that is back with at least its old offsets was restored. With
// fewer, a client has only created it again.
func (s *topicScan) markDeleted(chosen *format.State) {
	ends := make(map[string]int64, len(chosen.Topics))
	for id, t := range chosen.Topics {
		ends[t.Name] = endOf(chosen, id)
	}

	for id, l := range s.topics {
		_, exists := chosen.Topics[id]
		end, named := ends[l.name]
		restored := named && end >= l.end
		l.deleted = !exists && !restored
	}
}

// deletions returns the largest first. One reaches back as long as an earlier point has more of what is missing, so
// applications that create and delete topics all day do not prolong it.
func (s *topicScan) deletions() (all []deletion) {
	lasts := make(map[int64]bool)
	for _, l := range s.topics {
		if l.deleted && l.lastMs >= s.sinceMs {
			lasts[l.lastMs] = true
		}
	}
	slices.Sort(s.times)

	for _, ms := range slices.Backward(slices.Sorted(maps.Keys(lasts))) {
		d := s.deletionAfter(ms)
		switch n := len(all) - 1; {
		case n < 0 || s.after(all[n].beforeMs)-s.after(ms) > deletionPause.Milliseconds():
			all = append(all, d)
		case d.weight() > all[n].weight():
			d.mass = d.mass || all[n].mass
			all[n] = d
		}
	}

	return largestFirst(all)
}

// largestFirst orders deletions, given with the newest first, by what each has removed itself. The point before an early small
// deletion has the topics of a later large one too, but lacks their newest records.
func largestFirst(all []deletion) []deletion {
	own := make(map[int64]int64, len(all))
	var later int64
	for _, d := range all {
		own[d.beforeMs] = d.weight() - later
		later = d.weight()
	}

	slices.SortStableFunc(all, func(a, b deletion) int { return cmp.Compare(own[b.beforeMs], own[a.beforeMs]) })
	return all
}

// after returns the time of the next point. That dates a deletion: in an idle cluster, the point before may be an hour old.
func (s *topicScan) after(ms int64) int64 {
	i, _ := slices.BinarySearch(s.times, ms+1)
	return s.times[min(i, len(s.times)-1)]
}

func (s *topicScan) deletionAfter(ms int64) deletion {
	d := deletion{beforeMs: ms}
	var gone, left int
	for _, l := range s.topics {
		if !l.covers(ms) {
			continue
		}

		if l.deleted {
			d.names = append(d.names, l.name)
			d.offsets += l.end
		}
		switch {
		case l.internal:
		case l.deleted:
			gone++
		default:
			left++
		}
	}

	slices.Sort(d.names)
	d.mass = gone > left
	return d
}
