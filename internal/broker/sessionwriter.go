package broker

import (
	"cmp"
	"errors"
	"runtime"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/failpoint"
)

// keptBuffer is the largest request buffer kept between requests.
const keptBuffer = 4 << 20

// busyRequests is how many full requests keep a broker busy. More of them in flight would
// only delay batches that are queued later.
const busyRequests = 2

// busy reports whether enough is in flight. The caller holds mu.
func (s *Session) busy() bool { return s.inflightBytes >= busyRequests*s.cfg.MaxRequestBytes }

// writeLoop combines queued batches into requests. It first waits for a free slot and
// then reads the queue, so that all batches that arrived in the meantime share a request.
// It delays only riders.
func (s *Session) writeLoop() {
	idle := time.NewTimer(s.cfg.KeepAlive)
	defer idle.Stop()
	for {
		select {
		case s.slots <- struct{}{}:
		case <-s.lost:
			return
		}
		r, ridersWait := s.take(false)
		for r == nil {
			idle.Reset(cmp.Or(ridersWait, s.cfg.KeepAlive))
			select {
			case <-s.wake:
				runtime.Gosched() // the lanes that one entry woke queue their batches first
				r, ridersWait = s.take(false)
			case <-idle.C:
				r, ridersWait = s.take(ridersWait == 0)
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
// If a batch does not fit, by its size or its transaction, its partition keeps its place, and
// batches behind it may fill the request. A partition that was served goes to the back, so that a
// busy one cannot starve the others. If nothing is queued, or enough is in flight, take returns
// nil, or a keep-alive if keepAlive is set. If only riders are queued, it returns how long they
// may still wait.
func (s *Session) take(keepAlive bool) (r *request, ridersWait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var batch []pending
	var id identity
	var more []*partitionQueue // served, with more batches queued
	size := 0
	queues := s.order
	if s.busy() {
		queues = nil
	} else if ridersWait = s.ridersWait(); ridersWait > 0 {
		return nil, ridersWait
	}
	waiting := s.order[:0]
	for i, q := range queues {
		p := q.items[0]
		switch {
		case i == 0 && p.size() > s.cfg.MaxRequestBytes/2:
			size = s.cfg.MaxRequestBytes / 2 // leaves half a request for small batches
		case i > 0 && (size+p.size() > s.cfg.MaxRequestBytes || !s.share(id, p.id)):
			waiting = append(waiting, q)
			continue
		default:
			size += p.size()
		}
		batch, id = append(batch, p), cmp.Or(id, p.id)
		q.items[0] = pending{}
		if q.items = q.items[1:]; len(q.items) > 0 {
			more = append(more, q)
		} else {
			delete(s.queues, q.tp)
		}
	}
	if batch == nil && !keepAlive {
		return nil, 0
	}
	if batch != nil {
		s.lastRequest = time.Now()
		clear(s.order[len(waiting):])
		s.order = append(waiting, more...)
	}
	byTopic(batch)
	s.conn.corr++
	r = &request{corr: s.conn.corr, id: id, batch: batch}
	for i := range batch {
		r.bytes += batch[i].size()
	}
	s.inflightBytes += r.bytes
	s.inflight = append(s.inflight, r)
	return r, 0
}

// send writes one request and reports whether the session is still alive.
func (s *Session) send(r *request) bool {
	c := s.conn
	var other kmsg.Request // nil: a Produce
	switch {
	case len(r.batch) == 0 || s.declines(r.id):
		other = apiVersionsRequest(0)
	case r.id.role == marker:
		other = markersRequest(r)
	default:
		s.frame.encode(s.produceVersion, r.corr, r.batch)
	}

	s.mu.Lock()
	if s.cause != nil {
		s.mu.Unlock()
		return false
	}
	r.written, r.sentAt = true, time.Now()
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
