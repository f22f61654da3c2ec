package archive

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/internal/backup/format"
	"lockstep/internal/kafkaconfig"
)

// Event is the creation, change or deletion of a topic, seen between two points.
type Event struct {
	Time         time.Time `json:"time"`            // the time of the first point that shows the change
	PreviousTime time.Time `json:"before,omitzero"` // the time of the last point that restores the unchanged topic
	Topic        uint64    `json:"topic_id"`
	What         string    `json:"what"`
}

// Incarnation is one of the topics that have had a name. Deleting and recreating a topic starts a new incarnation.
type Incarnation struct {
	Topic  uint64    `json:"topic_id"`
	First  time.Time `json:"first,omitzero"` // First and Last bound the points that can restore it
	Last   time.Time `json:"last,omitzero"`
	Points int       `json:"points"`

	lastPoint  tip       // the point at Last
	lastSeenAt time.Time // the time of the last point that lists the topic, even if not fully stored
	losses     losses
}

// History describes all topics that have had one name in the backup.
type History struct {
	Incarnations []*Incarnation `json:"topics"` // the oldest first
	Events       []Event        `json:"events"`
	// Damage is the read error because of which later points are unknown.
	Damage string `json:"damage,omitempty"`

	wasExcluded    bool // backup.exclude has left out a topic of the name
	damage         error
	damagedAt      time.Time // the time of the newest point that the damage makes unreadable
	usedHeaderCopy bool      // a header was unreadable, and its copy in the next point was used
}

// observation records which topic had the name at one point.
type observation struct {
	tip
	order       int64         // sort key: its time, capped by those of later points of its branch
	id          uint64        // 0: no topic has the name
	topic       *format.Topic // shared by the points that do not change it
	fullyStored bool
	excluded    bool  // a topic has the name, and backup.exclude leaves it out
	starts      int64 // the sum of the topic's log start offsets
	retention   retention
}

// History follows a topic name through a cluster's points up to the time at (zero: all). With acrossGaps it skips lost headers.
func (a *Archive) History(ctx context.Context, generations []*Generation, name string, at time.Time, acrossGaps bool) (*History, error) {
	w := &historyScan{a: a, h: new(History), name: name, acrossGaps: acrossGaps, seen: make(map[uint64]bool)}
	for _, g := range generations {
		for _, p := range g.Tips(at, false) {
			err := w.scanBranch(ctx, tip{g, p})
			if err != nil && !IsPermanent(err) {
				return nil, err
			}
			if err != nil && p.Time().After(w.h.damagedAt) {
				w.h.Damage = err.Error()
				w.h.damage = err
				w.h.damagedAt = p.Time()
			}
		}
	}
	slices.SortStableFunc(w.observations, func(a, b observation) int { return cmp.Compare(a.order, b.order) })
	last := observation{topic: new(format.Topic)}
	for _, s := range w.observations {
		w.h.add(last, s)
		last = s
	}
	return w.h, nil
}

// historyScan follows a topic name through all branches.
type historyScan struct {
	a            *Archive
	h            *History
	name         string
	acrossGaps   bool
	seen         map[uint64]bool // points, by id
	observations []observation
}

// scanBranch records an observation for each point up to t that it has not seen yet.
func (w *historyScan) scanBranch(ctx context.Context, t tip) error {
	chain, err := t.generation.chain(t.Point, func(string) bool { return w.acrossGaps })
	firstUnseen := slices.IndexFunc(chain, func(p Point) bool { return !w.seen[p.ID] })
	if err != nil || firstUnseen < 0 { // the points before a gap are still scanned, because the last of them is a tip too
		return err
	}
	chain = chain[lastSnapshot(chain[:firstUnseen+1]):]
	from := len(w.observations)
	n := -1
	state := new(format.State)
	s := observation{topic: new(format.Topic)}
	defer func() { // keep the branch's order even if the clock was temporarily ahead
		for i := len(w.observations) - 2; i >= from; i-- {
			w.observations[i].order = min(w.observations[i].order, w.observations[i+1].order)
		}
	}()
	for o, err := range w.a.Headers(ctx, chain) {
		n++
		if w.acrossGaps && IsPermanent(err) && n < len(chain)-1 {
			continue
		} else if err != nil {
			return err
		}
		state.Apply(o)
		if o.Name.IsSnapshot() || len(o.Topics.Set)+len(o.Topics.Deleted) > 0 {
			s.id, s.topic = topicByName(state, w.name)
		}
		w.h.usedHeaderCopy = w.h.usedHeaderCopy || o.ReadErr != nil
		if !w.seen[o.Name.ID] {
			s.tip = tip{t.generation, chain[n]}
			s.order = o.Name.TimeMs
			s.fullyStored = state.FullyStored(s.id)
			s.excluded = state.Excluded[w.name]
			s.starts = sumOfStartOffsets(state, s.id)
			s.retention = retentionOf(s.topic, state.Cluster.Defaults)
			w.seen[o.Name.ID] = true
			w.observations = append(w.observations, s)
		}
	}
	return nil
}

func topicByName(s *format.State, name string) (uint64, *format.Topic) {
	for id, t := range s.Topics {
		if t.Name == name {
			return id, &t
		}
	}
	return 0, new(format.Topic)
}

func (h *History) incarnation(id uint64) *Incarnation {
	i := slices.IndexFunc(h.Incarnations, func(l *Incarnation) bool { return l.Topic == id })
	if i < 0 {
		i = len(h.Incarnations)
		h.Incarnations = append(h.Incarnations, &Incarnation{Topic: id})
	}
	return h.Incarnations[i]
}

// add records observation s, and an event if the topic has changed since the previous observation.
func (h *History) add(previous, s observation) {
	addEvent := func(id uint64, what string) {
		h.Events = append(h.Events, Event{s.Time(), h.incarnation(id).Last, id, what})
	}
	if previous.id != 0 && s.excluded {
		addEvent(previous.id, "left out by backup.exclude")
	} else if previous.id != 0 && s.id != previous.id {
		addEvent(previous.id, "deleted")
	}
	h.wasExcluded = h.wasExcluded || s.excluded
	switch {
	case s.id == 0:
		return
	case s.id != previous.id:
		addEvent(s.id, fmt.Sprintf("first seen, with %d partitions", s.topic.Partitions))
	case !maps.Equal(s.topic.Config, previous.topic.Config):
		addEvent(s.id, "configured: "+configChanges(previous.topic.Config, s.topic.Config))
	case s.topic.Partitions != previous.topic.Partitions:
		addEvent(s.id, fmt.Sprintf("has %d partitions", s.topic.Partitions))
	}
	l := h.incarnation(s.id)
	l.losses.note(previous, s, l.lastPoint)
	l.lastSeenAt = s.Time()
	if !s.fullyStored {
		return
	}
	if l.Points == 0 {
		l.First = s.Time()
	}
	l.Last = s.Time()
	l.lastPoint = s.tip
	l.Points++
}

func configChanges(old, now map[string]string) string {
	var all []string
	for name, value := range now {
		if was, set := old[name]; !set || was != value {
			all = append(all, fmt.Sprintf("%s=%.100q", name, value))
		}
	}
	for name := range old {
		_, set := now[name]
		switch {
		case set:
		case name == kafkaconfig.InheritedPolicy:
			all = append(all, "cleanup.policy is no longer the inherited one")
		default:
			all = append(all, name+" is not set")
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// FormatTime formats a point's time with enough precision for --at to select that point.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
