package sharepartition

import (
	"cmp"
	"time"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

// dispatch divides the available records among the waiting ShareFetch requests.
func (q *served) dispatch() {
	for len(q.waiting) > 0 && q.current() {
		f := q.waiting[0]
		waiting := int64(len(q.waiting))
		if !q.acquire(f, max((q.undone.availableBelow(q.of.visible)+waiting-1)/waiting, 1)) {
			return
		}
		f.finish()
	}
}

// acquisition is what one request takes from one share-partition.
type acquisition struct {
	q        *served
	f        *fetch
	most     int64 // records that it may still take
	room     int64 // how many never-delivered records still fit under the lock limit
	taken    int64
	last     *stored // the batch of the last record
	delivery proxy.Delivery
	passed   stateUpdate // offsets without a record, or past the delivery limit

	outOfTurn bool // see hasTurn
}

// acquire locks the lowest available records for a request, as far as they were read ahead, and reports whether there
// were any. It starts the next read.
func (q *served) acquire(f *fetch, most int64) bool {
	a := acquisition{q: q, f: f, most: min(most, f.records), room: q.room()}
	for i := range q.undone {
		if s := &q.undone[i]; s.available() && !a.takeFrom(s) {
			break
		}
	}
	q.writeState(a.passed, nil)
	if a.taken == 0 {
		return false
	}
	got := a.delivery.Acquired
	until := time.Now().Add(q.rules.lock)
	q.undone.edit(len(got), func(i int) offsets { return got[i].Offsets }, func(i int, part *stretch) {
		part.state = state{count: got[i].Count, together: a.taken, acquiredBy: f.session, until: until}
	})
	q.expireAt(until)
	q.m.metrics.delivered.Add(float64(a.taken))
	a.delivery.Partition = proxy.TopicPartition(q.TP)
	f.records -= a.taken
	f.deliveries = append(f.deliveries, a.delivery)
	f.from = append(f.from, q)
	return true
}

// takeFrom acquires records from a stretch (offsets with the same state), and reports whether the request may take more.
//
// From half the delivery limit on, a record is delivered only with records of its delivery count, in batches that halve
// each time, and on its last attempt alone. So one that makes its consumer fail does not use up its neighbours'
// attempts. turns.go keeps the last attempts of different nodes apart.
func (a *acquisition) takeFrom(s *stretch) bool {
	limit := a.q.rules.limit
	switch {
	case s.count >= limit: // the limit was lowered
		a.passed.release(s, limit)
		return true
	case s.count == 0:
		a.room -= a.take(s, min(a.most, a.room))
		return a.most > 0
	case s.count < (limit+1)/2:
		a.take(s, a.most)
		return a.most > 0
	case s.count == limit-1 && !a.hasTurn():
		return true
	case a.taken > 0 || len(a.f.deliveries) > 0:
		return false
	}
	few := max(cmp.Or(s.together, size(s.offsets))/2, 1)
	if s.count == limit-1 {
		few = 1
	}
	if a.take(s, min(a.most, few)) > 0 {
		a.most = 0
		a.f.records = 0
		if s.count == limit-1 {
			a.q.missed = missed{}
		}
	}
	return a.most > 0
}

// take takes up to most records from the start of a stretch, and returns how many. It marks offsets without a record as done. If
// a record is not read yet or does not fit, it ends the acquisition, because records are delivered in order.
func (a *acquisition) take(s *stretch, most int64) (n int64) {
	for at := s.First; at < s.End; {
		b, end, known := a.q.of.at(at, a.q.rules.committed)
		o := offsets{First: at, End: min(end, s.End)}
		switch {
		case !known:
			a.most = 0
			return n
		case b == nil:
			a.passed.done(o)
		case n >= most:
			return n
		default:
			o.End = at + a.fitting(b, min(size(o), most-n))
			if o.End == at {
				a.most = 0
				return n
			}
			a.add(b, o, s.count+1)
			n += size(o)
		}
		at = o.End
	}
	return n
}

// fitting returns how many of n records of a batch fit into the response, and counts their bytes. The first record
// always fits. A compressed batch may have to go whole.
func (a *acquisition) fitting(b *stored, n int64) int64 {
	once := len(b.Batch)
	each := 0
	if b.Codec() == 0 {
		once = kafkawire.BatchHeaderLen
		each = (len(b.Batch)-kafkawire.BatchHeaderLen)/int(b.Count()) + 1
	}
	if b == a.last {
		once = 0
	}
	if once+each > max(a.f.bytes, 0) && (a.taken > 0 || len(a.f.deliveries) > 0) {
		return 0
	}
	if each > 0 {
		n = min(n, int64(max((a.f.bytes-once)/each, 1)))
	}
	a.f.bytes -= once + int(n)*each
	a.delivery.Bytes += once + int(n)*each
	return n
}

func (a *acquisition) add(b *stored, o offsets, count int16) {
	d := &a.delivery
	if n := len(d.Acquired); n > 0 && d.Acquired[n-1].End == o.First && d.Acquired[n-1].Count == count {
		d.Acquired[n-1].End = o.End
	} else {
		d.Acquired = append(d.Acquired, proxy.Acquired{Offsets: o, Count: count})
	}
	// Two reads may return the same batch, but a response must have it once. Keep the copy that compaction has left more records
	// in.
	if a.last == nil || a.last.BaseOffset() != b.BaseOffset() {
		d.Batches = append(d.Batches, proxy.Selection{Batch: b.Batch})
	}
	selected := &d.Batches[len(d.Batches)-1]
	if b.Count() > selected.Batch.Count() {
		selected.Batch = b.Batch
	}
	selected.Wanted = append(selected.Wanted, o)
	a.last = b
	a.taken += size(o)
	a.most -= size(o)
}
