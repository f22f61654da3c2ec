package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/client"
	"lockstep/proxy/memory"
)

var (
	// errClientGone is the cause when the client closed or reset the connection.
	errClientGone = errors.New("client closed the connection")
	// errClientIdle is the cause when no request came for IdleTimeout.
	errClientIdle = errors.New("client was idle")
	// errClientWrite is the cause when a response could not be written.
	errClientWrite = errors.New("client does not read its responses")
	// errPanic is the cause when a request made the node panic.
	errPanic = errors.New("panic while serving a request")
)

// readLoop reads and dispatches requests until the connection ends. It returns the cause, never nil.
func (c *conn) readLoop() error {
	for {
		if err := c.awaitRequest(); err != nil {
			return c.closeCause(err)
		}
		if err := c.awaitUnmuted(); err != nil {
			return c.closeCause(err)
		}
		frame, mem, err := c.readFrame()
		if err != nil {
			return c.closeCause(err)
		}
		key, version := kafkawire.PeekRequest(frame)
		s, err := c.newSlot(key, version, len(frame), mem)
		if err != nil {
			return err
		}
		if err := c.dispatch(frame, s); err != nil {
			s.abandon(err)
			return c.closeCause(err)
		}
		s.awaitWritten(c.Context)
	}
}

// newSlot gives a request of size bytes its place in the order of responses.
func (c *conn) newSlot(key, version int16, size int, mem *memory.Hold) (*slot, error) {
	s := &slot{doneCh: make(chan struct{}), request: mem, since: time.Now(), asked: size, key: key, version: version}
	c.inFlight.Add(1)
	select {
	case c.slots <- s:
		return s, nil
	case <-c.Context.Done():
		mem.Release()
		return nil, context.Cause(c.Context)
	}
}

// closeCause returns the cause for which the connection was stopped, if any, because err is then only a consequence.
func (c *conn) closeCause(err error) error {
	if cause := context.Cause(c.Context); cause != nil {
		return cause
	}
	return err
}

// awaitRequest waits for the first byte of a request. A client that waits for its own
// responses, such as a long poll, is not idle.
func (c *conn) awaitRequest() error {
	if c.br.Buffered() > 0 { // it came with the last one
		return context.Cause(c.Context)
	}
	idle := c.srv.cfg.Limits.IdleTimeout
	until := time.Now().Add(idle)
	for {
		c.nc.SetReadDeadline(until)
		if c.Context.Err() != nil { // stop may have set its deadline before this one
			return context.Cause(c.Context)
		}
		_, err := c.br.Peek(1)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return fmt.Errorf("%w: %w", errClientGone, err)
		case c.Context.Err() != nil:
			return context.Cause(c.Context)
		}
		now := time.Now()
		last := time.Unix(0, c.lastDone.Load()).Add(idle)
		if c.inFlight.Load() > 0 {
			until = now.Add(idle)
		} else if last.After(now) {
			until = last
		} else {
			return errClientIdle
		}
	}
}

// frameViolation names what is wrong with a frame.
func frameViolation(err error) error {
	switch {
	case errors.Is(err, kafkawire.ErrTLSOnPlaintext):
		return &client.Violation{Reason: "TLS on a plaintext listener", Err: err}
	case errors.Is(err, kafkawire.ErrHTTP):
		return &client.Violation{Reason: "HTTP on a Kafka listener", Err: err}
	case errors.Is(err, kafkawire.ErrFrameTooLarge), errors.Is(err, errNotProduce):
		return &client.Violation{Reason: "request exceeds the size limit", Err: err}
	case errors.Is(err, kafkawire.ErrFrameSize):
		return &client.Violation{Reason: "request size is invalid", Err: err}
	case errors.Is(err, os.ErrDeadlineExceeded):
		return &client.Violation{Reason: "request was not received completely in time"}
	case errors.Is(err, errNotAuthenticated):
		return &client.Violation{Reason: "request before authentication", Err: err}
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return &client.Violation{Reason: "connection ended inside a request"}
	}
	return fmt.Errorf("%w: %w", errClientGone, err)
}

// dispatch starts the work of one request. An error closes the connection after the
// earlier responses.
func (c *conn) dispatch(frame []byte, s *slot) error {
	h, body, err := kafkawire.ParseRequestHeader(frame)
	switch {
	case errors.Is(err, kafkawire.ErrUnknownAPI):
		return &client.Violation{Reason: "unknown API key", Err: err}
	case errors.Is(err, kafkawire.ErrUnsupportedVersion):
	case err != nil:
		return &client.Violation{Reason: "request header is malformed", Err: err}
	}
	api, ok := kafkawire.Lookup(h.Key)
	if !ok {
		return &client.Violation{Reason: "API is not served", Err: fmt.Errorf("%s (key %d)", kmsg.NameForKey(h.Key), h.Key)}
	}
	if err := c.session.allows(api); err != nil {
		return err
	}
	r := c.newRequest(h, api.Name, frame, body, s)
	if err != nil || !api.Accepts(h.Version) {
		// Kafka 4 closes the connection (SocketServer.parseRequestHeader), except for
		// ApiVersions, whose response tells the client the versions.
		if h.Key == int16(kmsg.ApiVersions) {
			return r.unsupportedAPIVersions()
		}
		if err == nil && h.Version < api.Min {
			r.noteOutdated()
			return errOutdated
		}
		return &client.Violation{Reason: "API version is not supported", Err: fmt.Errorf("%s version %d, served are %d to %d", api.Name, h.Version, api.Min, api.Max)}
	}
	if err := r.checkAdmitted(); err != nil {
		return err
	}
	if err := c.keepOrder(s); err != nil {
		return err
	}
	if err := c.srv.beforeRequest(h.Key); err != nil {
		return err
	}
	c.noteRequest(h.Key)
	r.noteClient()
	var failed error = errPanic
	c.guard(api.Name, func() { failed = c.srv.handlers[h.Key](r) })
	r.logDenials()
	return failed
}

// logClose logs why a connection ended: as a warning if the client misbehaved.
func (c *conn) logClose(err error) {
	const event = "closed client connection"
	var v *client.Violation
	switch {
	case errors.As(err, &v):
		args := []any{"remote", c.Remote, "listener", c.Listener, "reason", v.Reason}
		if v.Err != nil {
			args = append(args, "error", v.Err)
		}
		c.Warn(c.Host, v.Reason, event, args...)
	case errors.Is(err, errClientWrite) && isTimeout(err):
		const reason = "client does not read its responses"
		c.Warn(c.Host, reason, event, "remote", c.Remote, "listener", c.Listener, "reason", reason)
	case errors.Is(err, errPanic): // logged where it was caught
	default:
		c.log.Debug(event, "reason", err)
	}
}

func isTimeout(err error) bool {
	var ne net.Error
	return errors.Is(err, os.ErrDeadlineExceeded) || errors.As(err, &ne) && ne.Timeout() || errors.Is(err, syscall.ETIMEDOUT)
}
