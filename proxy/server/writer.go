package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/failpoint"
	"lockstep/kafkawire"
	"lockstep/proxy/memory"
	"lockstep/proxy/upstream"
)

// errStreamCut is the cause when the broker's answer ended after a part of it was passed
// on: the client has a piece of a frame, and nothing can follow it.
var errStreamCut = errors.New("broker's response was cut off while it was forwarded")

// writeLoop answers in the order of the slots. Only it writes to the client.
func (c *conn) writeLoop() {
	w := c.newWriter()
	alive := true
	for s := range c.slots {
		if alive {
			if err := c.answer(w, s); err != nil {
				alive = false
				c.kill(err)
			}
		}
		c.inFlight.Add(-1)
		s.release()
	}
	if alive {
		_ = w.Flush() // no later answer can report that the client is gone
	}
}

// answer waits for one slot and writes its answer.
func (c *conn) answer(w *bufio.Writer, s *slot) error {
	select {
	case <-s.doneCh:
	default:
		if err := clientWrite(w.Flush()); err != nil {
			return err
		}
		c.awaited.Store(s)
		select {
		case <-s.doneCh:
			c.awaited.Store(nil)
		case <-c.deadCh:
			return context.Cause(c.Context)
		}
	}
	defer c.srv.metrics.answer(s)
	if s.closeErr != nil {
		_ = w.Flush() // the earlier answers; the connection closes in any case
		return s.closeErr
	}
	var err error
	switch {
	case s.rest != nil:
		err = c.passOn(w, s)
	case s.resp != nil:
		err = clientWrite(kafkawire.WriteFrame(w, s.resp))
	}
	if err == nil && len(c.slots) == 0 {
		err = clientWrite(w.Flush())
	}
	if err != nil {
		return err
	}
	if s.key == int16(kmsg.Fetch) {
		c.srv.responses.Answered(&c.habits.claim, s, max(len(s.resp), s.size))
		written := &c.habits.fetches.written
		written.Set(written.Get() + 1)
	}
	failpoint.Hit(failpoint.AnswerWritten)
	c.lastDone.Store(time.Now().UnixNano())
	return nil
}

func clientWrite(err error) error {
	if err != nil {
		return fmt.Errorf("%w: %w", errClientWrite, err)
	}
	return nil
}

// passOn writes an answer while it comes from the broker. After an error the client has a
// part of it, and nothing may follow.
func (c *conn) passOn(w *bufio.Writer, s *slot) error {
	_, err := w.Write(append(kafkawire.AppendFrameSize(nil, s.size), s.resp...))
	if err == nil {
		err = w.Flush()
	}
	if err != nil {
		return clientWrite(err)
	}
	if err := passTo(c.nc, s.rest, s.epochs, c.srv.cfg.Limits.WriteTimeout); err != nil {
		return fmt.Errorf("%w: %w", errStreamCut, err)
	}
	s.rest.End(nil)
	return nil
}

// streamPiece is how many bytes are written with one deadline. What splice(2) has taken
// from the broker's socket when the deadline passes is lost, so the client must take a
// whole piece in time.
const streamPiece = 64 << 10

// passTo writes the rest of an answer to the client, piece by piece, each with a deadline
// of its own.
func passTo(nc net.Conn, s *upstream.Stream, epochs *kafkawire.BatchEpochs, timeout time.Duration) error {
	for s.Size > 0 {
		now := time.Now()
		// While the client takes earlier bytes, nothing is read from the broker.
		if err := errors.Join(nc.SetWriteDeadline(now.Add(timeout)), s.Src.SetReadDeadline(now.Add(timeout+s.Timeout))); err != nil {
			return err
		}
		n, err := passPiece(nc, s.Src, min(s.Size, streamPiece), epochs)
		s.Size -= n
		switch {
		case err == nil:
		case isTimeout(err) && time.Since(now) < timeout+s.Timeout: // the client's deadline, not the broker's
			return clientWrite(err)
		default:
			return err
		}
	}
	return nil
}

// passPiece passes on up to size bytes. Only a piece with the start of a batch leaves the kernel.
func passPiece(to, from net.Conn, size int64, epochs *kafkawire.BatchEpochs) (int64, error) {
	if epochs.Skip(size) {
		return io.CopyN(to, from, size)
	}
	piece := memory.TakeBuffer(streamPiece)
	defer memory.PutBuffer(piece)
	n, err := io.ReadAtLeast(from, piece[:size], 1)
	if err == nil {
		epochs.Clear(piece[:n])
		_, err = to.Write(piece[:n])
	}
	return int64(n), err
}

// progressWriter gives up when the client takes nothing within the timeout. If others wait
// for the memory of its answers, the client must take leastProgress.
type progressWriter struct {
	nc      net.Conn
	piece   int // bytes that are written with one deadline
	timeout time.Duration
	answers *memory.Budget
}

const (
	writePiece = 256 << 10
	// tlsPiece is the size of a TLS record. A TLS connection cannot be written to after a
	// timeout.
	tlsPiece = 16 << 10
)

func (c *conn) newWriter() *bufio.Writer {
	w := &progressWriter{nc: c.nc, piece: writePiece, timeout: c.srv.cfg.Limits.WriteTimeout, answers: c.srv.responses.Budget}
	if c.nc != c.raw {
		w.piece = tlsPiece
	}
	return bufio.NewWriterSize(w, 16<<10)
}

// Write implements io.Writer.
func (p *progressWriter) Write(b []byte) (int, error) {
	var done int
	for done < len(b) {
		piece := b[done:min(len(b), done+p.piece)]
		if err := p.nc.SetWriteDeadline(time.Now().Add(p.timeout)); err != nil {
			return done, err
		}
		n, err := p.nc.Write(piece)
		done += n
		slow := errors.Is(err, os.ErrDeadlineExceeded) && p.piece != tlsPiece
		if err != nil && !(slow && (n >= leastProgress || n > 0 && !p.answers.Contended())) {
			return done, err
		}
	}
	return done, nil
}
