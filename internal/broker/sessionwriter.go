package broker

import (
	"cmp"
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/failpoint"
)

// keptBuffer is the largest request buffer kept between requests.
const keptBuffer = 4 << 20

// busyRequests is how many full requests keep a broker busy. More of them in flight would
// only delay batches that are queued later.
const busyRequests = 2

// busy reports whether enough is in flight. A transaction's request counts as full, because no other
// transaction could join it. The batches and markers that a transaction has in other Raft groups
// arrive meanwhile, and share a request. The caller holds mu.
func (s *Session) busy() bool {
	if s.inflightBytes >= busyRequests*s.cfg.MaxRequestBytes {
		return true
	}
	n := len(s.inflight)
	return n >= busyRequests && !slices.ContainsFunc(s.inflight[n-busyRequests:], func(r *request) bool { return r.id.role == ordinary })
}

// writeLoop combines queued batches into requests. It first waits for a free slot and then reads the queue, so that all batches
// that arrived in the meantime share a request. It delays only lingering batches, and items that wait for a lagging partition
// (lagging.go).
func (s *Session) writeLoop() {
	idle := time.NewTimer(s.cfg.KeepAlive)
	defer idle.Stop()
	for {
		select {
		case s.slots <- struct{}{}:
		case <-s.lost:
			return
		}
		r, again := s.take(false)
		for r == nil {
			idle.Reset(cmp.Or(again, s.cfg.KeepAlive))
			select {
			case <-s.wake:
				runtime.Gosched() // let the other partitions of the same Raft entry queue their batches first
				r, again = s.take(false)
			case <-idle.C:
				r, again = s.take(again == 0)
			case <-s.lost:
				return
			}
		}
		if !s.send(r) {
			return
		}
	}
}

// take makes the next request and adds it to inflight. The request has at most one batch
// per partition. The first batch may have any size. Together the batches have up to
// MaxRequestBytes, or half of that beside a large first batch.
//
// If nothing is queued, or enough is in flight, take returns nil, or a keep-alive if keepAlive is set. If all queued batches are
// delayed, again is the time until the next try, or 0.
func (s *Session) take(keepAlive bool) (r *request, again time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var filled request
	if !s.busy() {
		if again = s.lingerLeft(); again > 0 {
			return nil, again
		}
		again = s.findLagging(time.Now())
		s.fill(&filled)
	}
	if filled.batch == nil && !keepAlive {
		return nil, again
	}
	s.conn.corr++
	r = new(filled)
	r.corr = s.conn.corr
	s.inflightBytes += r.bytes
	s.inflight = append(s.inflight, r)
	return r, 0
}

// fill moves queued batches into a request. If a batch does not fit, by its size or its transaction,
// its partition keeps its place, and batches behind it may fill the request. A partition that was
// served goes to the back, so that a busy one cannot starve the others. The caller holds mu.
func (s *Session) fill(r *request) {
	var more []*partitionQueue // served, with more batches queued
	size := 0
	waiting := s.order[:0]
	for _, q := range s.order {
		p := q.items[0]
		first := r.batch == nil
		switch {
		case s.waitsForLagging(q), !first && (size+p.size() > s.cfg.MaxRequestBytes || !s.share(r.id, p.id)):
			waiting = append(waiting, q)
			continue
		case first && p.size() > s.cfg.MaxRequestBytes/2:
			size = s.cfg.MaxRequestBytes / 2 // leaves half a request for small batches
		default:
			size += p.size()
		}
		r.batch = append(r.batch, p)
		r.bytes += p.size()
		r.id = cmp.Or(r.id, p.id)
		r.step = cmp.Or(r.step, p.step)
		q.items[0] = pending{}
		q.passed = 0
		q.items = q.items[1:]
		if len(q.items) > 0 {
			more = append(more, q)
		} else {
			delete(s.queues, q.tp)
		}
	}
	if r.batch == nil {
		return
	}
	for _, q := range waiting {
		q.passed++
	}
	s.lastRequest = time.Now()
	clear(s.order[len(waiting):])
	s.order = append(waiting, more...)
	byTopic(r.batch)
}

// send writes one request and reports whether the session is still alive.
func (s *Session) send(r *request) bool {
	c := s.conn
	var other kmsg.Request // nil: a Produce
	switch {
	case len(r.batch) == 0 || s.declines(r.id):
		other = apiVersionsRequest(0)
	case r.id.role == marker:
		other = s.markersRequest(r)
	default:
		s.frame.encode(s.produceVersion, r.corr, r.batch)
	}

	s.mu.Lock()
	if s.cause != nil {
		s.mu.Unlock()
		return false
	}
	r.written = true
	r.sentAt = time.Now()
	err := errors.Join(s.armLocked(), c.nc.SetWriteDeadline(r.sentAt.Add(s.cfg.RequestTimeout)))
	s.mu.Unlock()

	if err == nil {
		failpoint.Hit(failpoint.AppendBefore)
		if other == nil {
			err = s.frame.writeTo(c.nc)
		} else {
			err = c.write(other, r.corr)
		}
		failpoint.Hit(failpoint.AppendAfter)
	}
	if err != nil {
		s.fail(err)
		return false
	}
	return true
}
