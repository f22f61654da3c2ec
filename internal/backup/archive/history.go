package archive

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/internal/backup/format"
)

// Event is a change in the life of a topic's name. It happened between two points.
type Event struct {
	Time   time.Time `json:"time"`            // of the first point that has it
	Before time.Time `json:"before,omitzero"` // of the last one from which the topic can be restored as it was
	Topic  uint64    `json:"topic_id"`
	What   string    `json:"what"`
}

// Life is the time in which a name was that of one topic.
type Life struct {
	Topic  uint64    `json:"topic_id"`
	First  time.Time `json:"first,omitzero"` // of the points from which it can be restored
	Last   time.Time `json:"last,omitzero"`
	Points int       `json:"points"`

	generation *Generation // of the last one
	last       Point
}

// History is what a backup knows of a topic's name.
type History struct {
	Lives  []*Life `json:"topics"` // the oldest first
	Events []Event `json:"events"`
	// Damage says why later points are unknown.
	Damage string `json:"damage,omitempty"`

	damage    error
	damagedAt time.Time // the newest point that it hides
	seen      time.Time // generations overlap: events up to here are known
}

// History reads every point of a cluster that was taken no later than at; all, if that is zero.
func (a *Archive) History(ctx context.Context, generations []*Generation, name string, at time.Time) (*History, error) {
	h := new(History)
	w := &walk{h: h, name: name}
	for _, g := range generations {
		newest, found := g.Newest(at, false)
		if !found {
			continue
		}
		chain, err := g.Chain(newest)
		if err != nil { // the points before the gap are still good
			chain = g.intact()
		}
		state := new(format.State)
		for o, failed := range a.Objects(ctx, chain) {
			if failed != nil {
				err = failed
				break
			}
			state.Apply(o)
			w.step(g, chain[o.Name.Number-1], state, o.Name.Full() || len(o.Topics.Set)+len(o.Topics.Gone) > 0)
		}
		if err != nil && !Lasts(err) {
			return nil, err
		}
		if err != nil && newest.Time().After(h.damagedAt) {
			h.Damage, h.damage, h.damagedAt = err.Error(), err, newest.Time()
		}
		h.seen = w.at
	}
	return h, nil
}

// intact returns the longest chain.
func (g *Generation) intact() (chain []Point) {
	var last Point
	linked := map[uint64]bool{0: true}
	for _, p := range g.Points {
		if linked[p.Parent] {
			linked[p.ID], last = true, p
		}
	}
	if last.Number > 0 {
		chain, _ = g.Chain(last) // without one there is nothing to read
	}
	return chain
}

// walk follows a name from point to point.
type walk struct {
	h     *History
	name  string
	at    time.Time
	id    uint64 // 0: no topic has the name
	topic format.Topic
}

func (w *walk) step(g *Generation, p Point, s *format.State, topicsChanged bool) {
	w.at = p.Time()
	if topicsChanged {
		var id uint64
		for other, t := range s.Topics {
			if t.Name == w.name {
				id = other
			}
		}
		if w.at.After(w.h.seen) {
			w.note(id, s.Topics[id])
		}
		w.id, w.topic = id, s.Topics[id]
	}
	if w.id == 0 || !s.Whole(w.id) {
		return
	}
	l := w.h.life(w.id)
	if l.Points == 0 {
		l.First = w.at
	}
	if l.generation == g || !w.at.Before(l.Last) {
		l.Last, l.generation, l.last = w.at, g, p
		l.Points++
	}
}

func (h *History) life(id uint64) *Life {
	i := slices.IndexFunc(h.Lives, func(l *Life) bool { return l.Topic == id })
	if i < 0 {
		i, h.Lives = len(h.Lives), append(h.Lives, &Life{Topic: id})
	}
	return h.Lives[i]
}

func (w *walk) note(id uint64, t format.Topic) {
	add := func(id uint64, what string) {
		w.h.Events = append(w.h.Events, Event{w.at, w.h.life(id).Last, id, what})
	}
	if w.id != 0 && id != w.id {
		add(w.id, "deleted")
	}
	switch {
	case id == 0:
	case id != w.id:
		add(id, fmt.Sprintf("first seen, with %d partitions", t.Partitions))
	case !maps.Equal(t.Config, w.topic.Config):
		add(id, "configured: "+configChanges(w.topic.Config, t.Config))
	case t.Partitions != w.topic.Partitions:
		add(id, fmt.Sprintf("has %d partitions", t.Partitions))
	}
}

func configChanges(old, now map[string]string) string {
	var all []string
	for name, value := range now {
		if was, set := old[name]; !set || was != value {
			all = append(all, fmt.Sprintf("%s=%.100q", name, value))
		}
	}
	for name := range old {
		if _, set := now[name]; !set {
			all = append(all, name+" is not set")
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// Stamp writes a point's time so that --at finds that point again.
func Stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
