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
	Time   time.Time `json:"time"`            // of the first point that shows the change
	Before time.Time `json:"before,omitzero"` // of the last point that restores the topic as it was before
	Topic  uint64    `json:"topic_id"`
	What   string    `json:"what"`
}

// Life is the period in which a name belonged to one topic.
type Life struct {
	Topic  uint64    `json:"topic_id"`
	First  time.Time `json:"first,omitzero"` // First and Last bound the points that can restore it
	Last   time.Time `json:"last,omitzero"`
	Points int       `json:"points"`

	last     tip       // the point at Last
	existsTo time.Time // the last point that lists the topic, even if not fully stored
}

// History describes all topics that have had one name in the backup.
type History struct {
	Lives  []*Life `json:"topics"` // the oldest first
	Events []Event `json:"events"`
	// Damage says why later points are unknown.
	Damage string `json:"damage,omitempty"`

	damage    error
	damagedAt time.Time // the newest point that the damage makes unreadable
	lost      bool      // a header was unreadable, and its copy in the next point was used
}

// sighting is the state of the topic name at one point.
type sighting struct {
	tip
	order int64         // sort key: its time, capped by those of later points of its branch
	id    uint64        // 0: no topic has the name
	topic *format.Topic // shared by the points that do not change it
	whole bool
}

// History reads a cluster's points up to the time at (zero: all). With acrossGaps it continues past lost headers.
func (a *Archive) History(ctx context.Context, generations []*Generation, name string, at time.Time, acrossGaps bool) (*History, error) {
	w := &walk{a: a, h: new(History), name: name, acrossGaps: acrossGaps, seen: make(map[uint64]bool)}
	for _, g := range generations {
		for _, p := range g.Tips(at, false) {
			err := w.branch(ctx, tip{g, p})
			if err != nil && !IsPermanent(err) {
				return nil, err
			}
			if err != nil && p.Time().After(w.h.damagedAt) {
				w.h.Damage, w.h.damage, w.h.damagedAt = err.Error(), err, p.Time()
			}
		}
	}
	slices.SortStableFunc(w.sightings, func(a, b sighting) int { return cmp.Compare(a.order, b.order) })
	last := sighting{topic: new(format.Topic)}
	for _, s := range w.sightings {
		w.h.note(last, s)
		last = s
	}
	return w.h, nil
}

// walk follows a topic name through all branches.
type walk struct {
	a          *Archive
	h          *History
	name       string
	acrossGaps bool
	seen       map[uint64]bool // points, by id
	sightings  []sighting
}

// branch records a sighting for each point up to t that it has not seen yet.
func (w *walk) branch(ctx context.Context, t tip) error {
	chain, err := t.of.chain(t.Point, func(string) bool { return w.acrossGaps })
	fresh := slices.IndexFunc(chain, func(p Point) bool { return !w.seen[p.ID] })
	if err != nil || fresh < 0 { // the last point before a gap is a tip too
		return err
	}
	chain = chain[lastFull(chain[:fresh+1]):]
	from, n, state, s := len(w.sightings), -1, new(format.State), sighting{topic: new(format.Topic)}
	defer func() { // a clock that was ahead for a while hides no later point
		for i := len(w.sightings) - 2; i >= from; i-- {
			w.sightings[i].order = min(w.sightings[i].order, w.sightings[i+1].order)
		}
	}()
	for o, err := range w.a.Objects(ctx, chain) {
		n++
		if w.acrossGaps && IsPermanent(err) && n < len(chain)-1 {
			continue
		} else if err != nil {
			return err
		}
		state.Apply(o)
		if o.Name.Full() || len(o.Topics.Set)+len(o.Topics.Gone) > 0 {
			s.id, s.topic = named(state, w.name)
		}
		if w.h.lost = w.h.lost || o.Lost != nil; !w.seen[o.Name.ID] {
			s.tip, s.order, s.whole = tip{t.of, chain[n]}, o.Name.TimeMs, state.Whole(s.id)
			w.seen[o.Name.ID], w.sightings = true, append(w.sightings, s)
		}
	}
	return nil
}

func named(s *format.State, name string) (uint64, *format.Topic) {
	for id, t := range s.Topics {
		if t.Name == name {
			return id, &t
		}
	}
	return 0, new(format.Topic)
}

func (h *History) life(id uint64) *Life {
	i := slices.IndexFunc(h.Lives, func(l *Life) bool { return l.Topic == id })
	if i < 0 {
		i, h.Lives = len(h.Lives), append(h.Lives, &Life{Topic: id})
	}
	return h.Lives[i]
}

// note adds a point, and what has changed since the one before.
func (h *History) note(was, s sighting) {
	add := func(id uint64, what string) { h.Events = append(h.Events, Event{s.Time(), h.life(id).Last, id, what}) }
	if was.id != 0 && s.id != was.id {
		add(was.id, "deleted")
	}
	switch {
	case s.id == 0:
		return
	case s.id != was.id:
		add(s.id, fmt.Sprintf("first seen, with %d partitions", s.topic.Partitions))
	case !maps.Equal(s.topic.Config, was.topic.Config):
		add(s.id, "configured: "+configChanges(was.topic.Config, s.topic.Config))
	case s.topic.Partitions != was.topic.Partitions:
		add(s.id, fmt.Sprintf("has %d partitions", s.topic.Partitions))
	}
	l := h.life(s.id)
	if l.existsTo = s.Time(); !s.whole {
		return
	}
	if l.Points == 0 {
		l.First = s.Time()
	}
	l.Last, l.last = s.Time(), s.tip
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

// FormatTime writes a point's time so that --at finds that point again.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
