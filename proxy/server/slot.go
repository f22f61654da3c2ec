package server

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/proxy/memory"
	"lockstep/proxy/upstream"
)

// slot is a request's place in the order of responses.
type slot struct {
	doneCh   chan struct{} // closed by finish
	finished atomic.Bool

	// Set by finish, read by the writer after doneCh.
	resp     []byte                // the frame without its length; nil: nothing to write
	rest     *upstream.Stream      // what follows resp, nil if nothing does
	pass     func(io.Writer) error // writes rest
	size     int                   // of the frame, with rest
	mem      *memory.Hold          // of the broker's response
	closeErr error                 // close the connection in place of a response
	released chan struct{}         // closed by release; nil unless resp is large

	request *memory.Hold // of the request; released by the writer

	// For metrics. The reader sets them, except code, which is set with resp.
	since        time.Time
	asked        int // bytes of the request
	key, version int16
	code         int16 // the first error in the response
}

// finish gives the slot its outcome; code is the response's first error. Only the first call counts.
func (s *slot) finish(code int16, resp []byte, mem *memory.Hold, closeErr error) {
	if !s.finished.CompareAndSwap(false, true) {
		mem.Release()
		return
	}
	s.resp = resp
	s.mem = mem
	s.closeErr = closeErr
	s.code = code
	if mem == nil && len(resp) > largeResponse {
		s.released = make(chan struct{})
	}
	close(s.doneCh)
}

// abandon closes the connection in place of a response, after the earlier ones.
func (s *slot) abandon(err error) { s.finish(0, nil, nil, err) }

// finishStream is finish for a response of which only the start has arrived. It reports false, and does nothing, if the
// slot is finished already. The writer must be waiting for this slot.
func (s *slot) finishStream(head []byte, size int, rest *upstream.Stream, pass func(io.Writer) error) bool {
	if !s.finished.CompareAndSwap(false, true) {
		return false
	}
	s.resp = head
	s.size = size
	s.rest = rest
	s.pass = pass
	close(s.doneCh)
	return true
}

// release frees the slot's memory. If the slot is unfinished, the later finish frees the response's.
func (s *slot) release() {
	if s.finished.CompareAndSwap(false, true) { // the later finish releases its response
		s.request.Release()
		return
	}
	<-s.doneCh // finish may be between its two steps
	s.rest.End(errStreamCut)
	s.mem.Release()
	s.request.Release()
	if s.released != nil {
		close(s.released)
	}
}

// largeResponse is the size above which a connection may hold only one unbudgeted response at a time. Even a small request can
// ask for all topics, or for all offsets of a group.
const largeResponse = 256 << 10

// awaitWritten waits until the slot's response is written, if it is such a large one.
func (s *slot) awaitWritten(ctx context.Context) {
	if watch.Closed(s.doneCh) && s.released != nil {
		select {
		case <-s.released:
		case <-ctx.Done():
		}
	}
}
