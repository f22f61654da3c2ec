package upstream

import (
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// Large Fetch responses are streamed, so little of them is in memory. Only the connection's writer may write to the
// client, so a response is streamed only if the writer is waiting for it. Otherwise it is read whole: the writer may be
// waiting for an earlier request that in turn needs this connection.

const (
	// MinStream is the size from which a response is streamed.
	MinStream = 64 << 10
	// streamHead is how much of a response is read first.
	streamHead = 512
)

// Stream is the rest of a streamed response. The client's writer reads it, and the goroutine that reads from the broker
// waits for its end.
type Stream struct {
	src     net.Conn
	timeout time.Duration // the broker's, without progress

	once sync.Once
	done chan struct{} // closed by End
	err  error         // set before
}

// Read implements io.Reader. The caller must not read beyond the response.
func (s *Stream) Read(b []byte) (int, error) {
	if err := s.src.SetReadDeadline(time.Now().Add(s.timeout)); err != nil {
		return 0, err
	}
	return s.src.Read(b)
}

// End ends the stream, with nil if it was read completely. Only the first call counts.
func (s *Stream) End(err error) {
	if s != nil {
		s.once.Do(func() {
			s.err = err
			close(s.done)
		})
	}
}

// tryStream offers a response of n bytes to c, the oldest call, and waits until it is passed on. If
// the response is not taken, head is what was read of it.
func (l *link) tryStream(c *Call, n int) (passed bool, head []byte, err error) {
	if c == nil || c.Offer == nil || n < MinStream {
		return false, nil, nil
	}
	head = make([]byte, streamHead)
	if _, err := io.ReadFull(l.nc, head); err != nil {
		return false, nil, fmt.Errorf("%w: read: %w", ErrLost, err)
	}
	if CorrelationOf(head) != c.corr {
		return false, head, nil // readResponses reports it
	}
	// Until the stream's end its writer sets the deadlines. A request that is sent in the meantime
	// must not change them.
	l.mu.Lock()
	l.passing = true
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		l.passing = false
		if passed {
			l.armLocked()
		}
		l.mu.Unlock()
	}()
	rest := &Stream{src: l.nc, timeout: l.conn.Timeout, done: make(chan struct{})}
	taken := false
	l.conn.Guard("upstream", func() { taken = c.Offer(head, n, rest) })
	if !taken {
		return false, head, nil
	}
	l.mu.Lock()
	l.pending = l.pending[1:]
	l.mu.Unlock()
	<-rest.done
	if rest.err != nil {
		return false, nil, fmt.Errorf("%w: %w", ErrLost, rest.err)
	}
	return true, nil, nil
}
