package fsm

import (
	"iter"
	"maps"
	"slices"
)

// producerTable holds a partition's producers in the order of their last use. A node may have millions, so its rows have
// no pointers: the garbage collector never visits them. The zero value is empty.
//
// A *producer is valid until the next call that adds or removes one.
type producerTable struct {
	rows           []producerRow
	byID           map[int64]rowNumber
	newest, oldest rowNumber

	protected bool // Group.ProtectsProducers
	added     int  // producers that Group.Growth does not count yet
}

// rowNumber counts from 1. 0 is no row.
type rowNumber int32

type producerRow struct {
	producer
	newer, older rowNumber
}

func (t *producerTable) len() int { return len(t.rows) }

func (t *producerTable) row(n rowNumber) *producerRow { return &t.rows[n-1] }

// get returns nil for an unknown producer.
func (t *producerTable) get(id int64) *producer {
	if n := t.byID[id]; n != 0 {
		return &t.row(n).producer
	}
	return nil
}

// link makes two rows neighbours. 0 stands for an end of the order.
func (t *producerTable) link(newer, older rowNumber) {
	if newer == 0 {
		t.newest = older
	} else {
		t.row(newer).older = older
	}

	if older == 0 {
		t.oldest = newer
	} else {
		t.row(older).newer = newer
	}
}

// addOldest adds a producer at the end of the order.
func (t *producerTable) addOldest(pr producer) rowNumber {
	if t.byID == nil {
		t.byID = make(map[int64]rowNumber, cap(t.rows))
	}
	t.rows = append(t.rows, producerRow{producer: pr})
	n := rowNumber(len(t.rows))
	t.byID[pr.id] = n

	t.link(t.oldest, n)
	t.link(n, 0)
	return n
}

// use makes a producer the most recently used one.
func (t *producerTable) use(n rowNumber, nowMs int64) {
	r := t.row(n)
	r.usedMs = nowMs
	if n == t.newest {
		return
	}

	t.link(r.newer, r.older)
	t.link(n, t.newest)
	t.link(0, n)
}

// remove removes a known producer. The last row takes its place.
func (t *producerTable) remove(id int64) {
	n := t.byID[id]
	last := rowNumber(len(t.rows))
	r := t.row(n)
	t.link(r.newer, r.older)
	delete(t.byID, id)

	if n != last {
		*r = *t.row(last)
		t.byID[r.id] = n
		t.link(r.newer, n)
		t.link(n, r.older)
	}
	t.rows = t.rows[:last-1]
}

// shrink frees the room of removed producers, if it is much. Neither a slice nor a map does that by itself.
func (t *producerTable) shrink() {
	if 3*len(t.rows) >= 2*cap(t.rows) {
		return
	}

	t.rows = append([]producerRow(nil), t.rows...)
	t.byID = make(map[int64]rowNumber, len(t.rows))
	for i := range t.rows {
		t.byID[t.rows[i].id] = rowNumber(i + 1)
	}
}

func (t *producerTable) clone() producerTable {
	c := *t
	c.rows = slices.Clone(t.rows)
	c.byID = maps.Clone(t.byID)
	return c
}

func (t *producerTable) newestFirst() iter.Seq[*producer] {
	return func(yield func(*producer) bool) {
		for n := t.newest; n != 0 && yield(&t.row(n).producer); {
			n = t.row(n).older
		}
	}
}

func (t *producerTable) oldestFirst() iter.Seq[*producer] {
	return func(yield func(*producer) bool) {
		for n := t.oldest; n != 0 && yield(&t.row(n).producer); {
			n = t.row(n).newer
		}
	}
}
