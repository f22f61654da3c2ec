package server

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/memory"
)

const (
	// maxOtherRequest is the largest request other than Produce. Lists of names take many times their wire size once decoded, and
	// no real client sends that many.
	maxOtherRequest = 16 << 20

	// sizeAndKey is how many bytes are looked at before a request gets memory.
	sizeAndKey = 4 + 2

	// leastRequestBytes is what a smaller request counts in the memory of all requests. Its decoded form, its response and its
	// place in the queues take about that much.
	leastRequestBytes = 2 << 10

	// firstStep is how much memory a request gets before its bytes arrive. Beyond it the buffer
	// is at most growthFactor times what has arrived.
	firstStep    = 64 << 10
	growthFactor = 4

	// leastProgress is how much must arrive within PartialRequestTimeout while other requests
	// wait for memory. Otherwise one byte is enough.
	leastProgress = 64 << 10
)

var (
	// errNotProduce is returned for a request above maxOtherRequest that is not a Produce.
	errNotProduce = errors.New("only Produce may be so large")
	// errNotAuthenticated is returned for a large request of a client that has not authenticated.
	errNotAuthenticated = errors.New("the client has not authenticated")
)

// readFrame reads one request. It reserves memory before it reads, so a client that sends faster
// than batches are committed is slowed by TCP.
func (c *conn) readFrame() ([]byte, *memory.Hold, error) {
	p := &progress{c: c}
	if c.br.Buffered() < sizeAndKey { // otherwise nothing is read before fill, which sets its own deadline
		if err := p.restart(); err != nil {
			return nil, nil, err
		}
	}
	size, err := kafkawire.ReadFrameSize(c.br, int32(c.srv.cfg.Limits.MaxFrameBytes))
	if err != nil {
		return nil, nil, frameViolation(err)
	}
	if err := c.awaitBody(size); err != nil {
		return nil, nil, frameViolation(err)
	}
	own, err := c.budget.Acquire(c.Context, int64(size))
	if err != nil {
		return nil, nil, err
	}
	hold := c.srv.requests.Begin(max(int(size), leastRequestBytes))
	mem := memory.NewHold(hold, memory.Part{Budget: c.budget, Bytes: own})
	frame, err := p.readBody(int(size), hold)
	if err != nil {
		mem.Release()
		return nil, nil, err
	}
	return frame, mem, nil
}

// awaitBody waits for the first bytes after a size: a client that only claims a size gets no
// memory for it.
func (c *conn) awaitBody(size int32) error {
	key, err := c.br.Peek(2)
	if err != nil {
		return err
	}
	if size > maxToken && c.session.pending() {
		return fmt.Errorf("%w: %d bytes, limit %d", errNotAuthenticated, size, maxToken)
	}
	if size > maxOtherRequest && binary.BigEndian.Uint16(key) != uint16(kmsg.Produce) {
		return fmt.Errorf("%w: %s of %d bytes, limit %d", errNotProduce, kmsg.NameForKey(int16(binary.BigEndian.Uint16(key))), size, maxOtherRequest)
	}
	return nil
}

// progress tracks the arrival of one request, which may take any time as long as bytes keep coming.
type progress struct {
	c     *conn
	since time.Time
	bytes int // received since then
}

// restart sets the deadline for the next bytes. conn.stop may have set one to end the
// connection, so it is checked afterwards.
func (p *progress) restart() error {
	p.since = time.Now()
	p.bytes = 0
	p.c.nc.SetReadDeadline(p.since.Add(p.c.srv.cfg.Limits.PartialRequestTimeout))
	return context.Cause(p.c.Context)
}

// enough reports whether the client made progress.
func (p *progress) enough() bool {
	return p.bytes >= leastProgress || p.bytes > 0 && !p.c.srv.requests.Contended()
}

// nextSize returns the next size of a request's buffer, which is full at have bytes. Sizes are derived from the final size, to
// keep the previous buffer small: it is not charged to the budget while it is copied.
func nextSize(have, size int) int {
	next := size
	for next > max(firstStep, growthFactor*have) {
		next = (next + growthFactor - 1) / growthFactor
	}
	return next
}

// readBody reads a request of size bytes. Its buffer and the memory held for it grow as bytes
// arrive. A small request holds all of its memory from its first byte on.
func (p *progress) readBody(size int, hold *memory.RequestHold) ([]byte, error) {
	var body []byte
	for have := 0; have < size; have = len(body) {
		next := nextSize(have, size)
		if err := hold.Grow(p.c.Context, max(next, memory.SmallRequest)); err != nil {
			return nil, err
		}
		var grown []byte
		if next == size {
			grown = make([]byte, size) // the requests' handlers may keep parts of it
		} else {
			grown = memory.TakeBuffer(next)
		}
		copy(grown, body)
		if have > 0 {
			memory.PutBuffer(body)
		}
		body = grown
		if err := p.fill(body[have:]); err != nil {
			return nil, err
		}
	}
	return body, nil
}

// fill reads as many bytes as b has.
func (p *progress) fill(b []byte) error {
	if p.c.br.Buffered() < len(b) {
		if err := p.restart(); err != nil { // the wait for memory does not count
			return err
		}
	}
	for len(b) > 0 {
		n, err := p.c.br.Read(b)
		b = b[n:]
		p.bytes += n
		if err == nil || len(b) == 0 {
			continue
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || !p.enough() {
			return frameViolation(err)
		}
		if err := p.restart(); err != nil {
			return err
		}
	}
	return nil
}
