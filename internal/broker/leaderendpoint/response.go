package leaderendpoint

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"lockstep/internal/broker/batchframe"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

const (
	// maxResponseBytes bounds the batches of a response, unless it has only one. The follower appends a partition's batches to
	// one segment, and reads the response into one array of its heap.
	maxResponseBytes = 1<<20 - 8<<10
	// maxLingerBytes is the size from which batches are sent although nobody waits for them.
	maxLingerBytes = maxResponseBytes / 2
	// maxResponseOffsets keeps the offsets of a partition's batches within those that one segment can hold.
	maxResponseOffsets = math.MaxInt32
	// shortestPoll is how long a request is kept while a session has just begun to wait for the next one to name its partition.
	shortestPoll = time.Millisecond
)

// atOnce is a time that has passed.
var atOnce = time.Unix(1, 0)

// offer puts a partition into the next response, for which it has so many more bytes. The server's mu is held.
func (f *fetcher) offer(p *partition, bytes int, mayWait bool) {
	if !p.isReady {
		p.isReady = true
		f.ready = append(f.ready, p)
	}
	f.readyBytes += bytes
	if mayWait && f.readyBytes < maxLingerBytes && !f.lastWithData.IsZero() {
		f.respondBy(f.lastWithData.Add(f.server.linger))
	} else {
		f.respondBy(atOnce)
	}
}

func (f *fetcher) respondBy(due time.Time) {
	if f.due.IsZero() || due.Before(f.due) {
		f.due = due
		watch.Signal(f.wake)
	}
}

// awaitDue returns when a request that has just arrived needs its response.
func (f *fetcher) awaitDue(ctx context.Context, timer *time.Timer, maxWait time.Duration) {
	arrived := time.Now()
	for {
		left := time.Until(f.dueFor(arrived, maxWait))
		if left <= 0 {
			return
		}
		timer.Reset(left)
		select {
		case <-f.wake:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (f *fetcher) dueFor(arrived time.Time, maxWait time.Duration) time.Time {
	s := f.server
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) > 0 {
		maxWait = min(maxWait, max(arrived.Sub(s.lastWaitBegan)/4, shortestPoll))
	}
	due := arrived.Add(maxWait)
	if !f.due.IsZero() && f.due.Before(due) {
		return f.due
	}
	return due
}

// encodeResponse takes what the ready partitions have. Fetch responses have the same layout from version 13 on.
func (f *fetcher) encodeResponse(frame *batchframe.Frame, correlationID int32) {
	f.server.mu.Lock()
	defer f.server.mu.Unlock()
	f.ready = slices.DeleteFunc(f.ready, func(p *partition) bool { return p.fetcher == nil })

	const sessionID = 1 // a session belongs to its connection
	b := frame.Begin()
	b = kbin.AppendInt32(b, correlationID)
	b = append(b, noTags)
	b = kbin.AppendInt32(b, 0) // throttle_time_ms
	b = kbin.AppendInt16(b, 0) // error_code
	b = kbin.AppendInt32(b, sessionID)
	b = kbin.AppendCompactArrayLen(b, len(f.ready))

	room := maxResponseBytes
	var passedOver, unfinished []*partition
	for _, p := range f.ready {
		var logStart int64
		var batches []Batch
		if session := f.server.sessions[p.key]; session != nil && session.open {
			logStart = session.logStart
			batches = session.take(p, &room)
			switch {
			case len(session.unsent) == 0:
			case len(batches) == 0:
				passedOver = append(passedOver, p)
			default:
				unfinished = append(unfinished, p)
			}
		}
		b = p.appendTo(b, frame, logStart, batches)
		clear(batches)
		p.isReady = false
		p.isAnswered = true
	}
	frame.End(append(b, noTags))

	f.answered, f.ready = f.ready, f.answered
	f.readyBytes = 0
	f.due = time.Time{}
	if room < maxResponseBytes {
		f.lastWithData = time.Now()
	}
	for _, p := range append(passedOver, unfinished...) {
		f.offer(p, 0, false)
	}
}

// take removes as many batches as fit into the response. The response's first batch may have any size.
//
// Nothing follows an abort. A follower indexes an abort with the transactions that are open after the whole response. With such an
// entry, it would not tell read_committed consumers of the producer's later aborts.
func (s *Session) take(p *partition, room *int) []Batch {
	n := 0
	for isLast := false; n < len(s.unsent) && !isLast; n++ {
		b := &s.unsent[n]
		isTooLarge := b.size() > *room && *room < maxResponseBytes
		if isTooLarge || n > 0 && b.End-s.unsent[0].Base > maxResponseOffsets {
			break
		}
		*room -= b.size()
		p.sentEnd = b.End
		isLast = b.IsAbort
	}

	taken := s.unsent[:n]
	s.unsent = s.unsent[n:]
	if len(s.unsent) == 0 {
		s.unsent = nil
	}
	s.sent = p.sentEnd
	return taken
}

const noTags = 0

// appendTo encodes a topic with this one partition. A topic may appear several times in a response.
func (p *partition) appendTo(b []byte, frame *batchframe.Frame, logStart int64, batches []Batch) []byte {
	b = append(b, p.key.topic[:]...)
	b = kbin.AppendCompactArrayLen(b, 1)
	b = kbin.AppendInt32(b, p.key.index)
	b = kbin.AppendInt16(b, 0)         // error_code
	b = kbin.AppendInt64(b, p.sentEnd) // high_watermark: all is committed
	b = kbin.AppendInt64(b, p.sentEnd) // last_stable_offset, which a follower computes itself
	b = kbin.AppendInt64(b, logStart)
	b = kbin.AppendCompactArrayLen(b, 0) // aborted_transactions
	b = kbin.AppendInt32(b, -1)          // preferred_read_replica

	size := 0
	for i := range batches {
		size += batches[i].size()
	}
	b = kbin.AppendCompactArrayLen(b, size)
	for i := range batches {
		batch := &batches[i]
		kafkawire.PlaceHeader(&batch.Head, batch.Base, p.epoch)
		b = frame.AppendBatch(b, &batch.Head, batch.Body)
	}
	return append(b, noTags, noTags) // of the partition, and of the topic
}
