package transport

import (
	"bufio"
	"errors"
	"net"
	"sync/atomic"
	"time"
)

// A Raft request has no time limit as a whole. It fails when none of its bytes have moved for RaftTimeout.
//
// The sender can observe progress only until its last write. At that point, buffers and tunnels may still hold megabytes of the
// request, so the receiver sends progress reports while bytes keep arriving.

const (
	// writeStep is how much is written under one deadline.
	writeStep = 512 << 10
	// progressEvery is the minimum time between two progress reports. A request that arrives within this time causes no report.
	progressEvery = time.Second
)

// errStillReceiving is what readRaftResponse returns for a report of progress.
var errStillReceiving = errors.New("the peer still receives the request")

// writeVectored writes pieces without copying them. It changes pieces.
func writeVectored(c net.Conn, pieces net.Buffers) error {
	for len(pieces) > 0 {
		n := 0
		room := writeStep
		for n < len(pieces) && len(pieces[n]) <= room {
			room -= len(pieces[n])
			n++
		}

		step := pieces[:n:n]
		pieces = pieces[n:]
		if len(pieces) > 0 {
			step = append(step, pieces[0][:room])
			pieces[0] = pieces[0][room:]
		}

		if err := c.SetWriteDeadline(time.Now().Add(RaftTimeout)); err != nil {
			return err
		}
		if _, err := step.WriteTo(c); err != nil {
			return err
		}
	}
	return nil
}

// read reads a response. It fails if the peer sends nothing for timeout.
func (s *RaftStream) read(resp any, timeout time.Duration) error {
	for {
		if err := s.conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
			return err
		}
		if err := readRaftResponse(s.r, resp); !errors.Is(err, errStillReceiving) {
			return err
		}
	}
}

// requestReader reads an accepted Raft stream. Within a request it sends progress reports, and fails if no more bytes arrive. The
// timeout is needed because Raft's main loop reads a snapshot directly from the stream, and cannot vote in the meantime.
type requestReader struct {
	c        net.Conn
	reported time.Time     // time of the last report, or of the request's start; zero between requests
	limited  bool          // c has a read deadline
	received *atomic.Int64 // see GroupTransport.received
	failed   error         // sticky, because Raft reads on after an error
}

// next waits for a request without a time limit, and reads it. buffered reads from r.
func (r *requestReader) next(buffered *bufio.Reader) (any, error) {
	if r.limited {
		if err := r.c.SetReadDeadline(time.Time{}); err != nil {
			return nil, err
		}
	}
	r.reported = time.Time{}
	r.limited = false
	if _, err := buffered.Peek(1); err != nil {
		return nil, err
	}

	r.reported = time.Now()
	return readRaftRequest(buffered)
}

func (r *requestReader) Read(b []byte) (n int, err error) {
	if r.failed != nil {
		return 0, r.failed
	}
	if r.reported.IsZero() {
		return r.c.Read(b)
	}

	r.limited = true
	n, r.failed = idleReader{r.c, RaftTimeout}.Read(b)
	if n > 0 {
		r.received.Store(time.Now().UnixNano())
	}
	if r.failed == nil && time.Since(r.reported) >= progressEvery {
		r.reported = time.Now()
		_, r.failed = deadlineWriter{r.c, RaftTimeout}.Write([]byte{raftResponseProgress, 0, 0, 0, 0})
	}
	return n, r.failed
}
