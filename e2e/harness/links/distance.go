//go:build e2e

package links

import (
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Apart puts two nodes a round trip apart; 0 puts them side by side. Unlike Slow, it does not limit
// how much passes.
func (w *Network) Apart(x, y int, roundTrip time.Duration) {
	for _, l := range []*Link{w.Link(x, y), w.Link(y, x)} {
		l.oneWay.Store(int64(roundTrip / 2))
	}
}

const (
	chunkBytes = 64 << 10
	// chunksUnderWay stand for TCP's window.
	chunksUnderWay = 256
)

var chunkPool = sync.Pool{New: func() any { return new(chunk) }}

type chunk struct {
	due   time.Time
	n     int
	bytes [chunkBytes]byte
}

// line is one direction of a connection. It passes bytes on when they have travelled the link's distance.
type line struct {
	link     *Link
	to       io.WriteCloser
	chunks   chan *chunk // nil until there is a distance
	underWay atomic.Int32
	arrived  sync.WaitGroup
}

// write takes at most chunkBytes.
func (w *line) write(b []byte) error {
	oneWay := time.Duration(w.link.oneWay.Load())
	if oneWay == 0 && w.underWay.Load() == 0 {
		_, err := w.to.Write(b)
		return err
	}
	if w.chunks == nil {
		timer, err := NewTimer()
		if err != nil {
			return err
		}
		w.chunks = make(chan *chunk, chunksUnderWay)
		w.arrived.Go(func() { w.deliver(timer) })
	}
	w.link.felt.Add(1)
	c := chunkPool.Get().(*chunk)
	c.due, c.n = time.Now().Add(oneWay), copy(c.bytes[:], b)
	w.underWay.Add(1)
	w.chunks <- c
	return nil
}

func (w *line) deliver(timer *Timer) {
	defer timer.Close()
	for c := range w.chunks {
		err := timer.Until(c.due)
		if err == nil {
			_, err = w.to.Write(c.bytes[:c.n])
		}
		if err != nil {
			_ = w.to.Close() // the other direction then ends, and this one with it
		}
		w.underWay.Add(-1)
		chunkPool.Put(c)
	}
}

// end returns when all has arrived.
func (w *line) end() {
	if w.chunks != nil {
		close(w.chunks)
		w.arrived.Wait()
	}
}

// Timer is for short waits: Go's own timers wake an idle process up to a millisecond late.
type Timer struct {
	fd   int
	file *os.File
}

// NewTimer returns a timer for one goroutine.
func NewTimer() (*Timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("make a timer: %w", err)
	}
	return &Timer{fd, os.NewFile(uintptr(fd), "timer")}, nil
}

// Until returns at a time.
func (t *Timer) Until(due time.Time) error {
	wait := time.Until(due)
	if wait <= 0 {
		return nil
	}
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(wait))}, nil); err != nil {
		return err
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}

// Close frees the timer.
func (t *Timer) Close() { _ = t.file.Close() } // nothing was written
