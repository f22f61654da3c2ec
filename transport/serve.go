package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"sync"

	"lockstep/internal/sys/watch"
)

const (
	maxErrorText = 4096 // bytes of a handler's error that are sent
	bytesPerConn = 4    // times MaxMessage, for all running handlers of one connection
)

// server is the accepting side of a call connection.
type server struct {
	t        *Transport
	from     Hello
	w        *writer
	done     chan struct{} // closed when the connection ended
	ctx      context.Context
	handlers sync.WaitGroup

	mu      sync.Mutex
	running map[uint64]context.CancelFunc // by request id
	unsent  int                           // responses that the writer has not taken yet
	bytes   int                           // of the running requests and the unsent responses
}

// serveCalls handles the calls of a connection until it ends. It returns when all handlers have
// returned.
func (t *Transport) serveCalls(c *conn, from Hello) {
	ctx, cancel := context.WithCancel(t.ctx)
	s := &server{t: t, from: from, done: make(chan struct{}), ctx: ctx, running: make(map[uint64]context.CancelFunc)}
	s.w = newWriter(c, t.limits.write, nil, s.done)
	s.handlers.Go(func() {
		if err := s.w.run(); err != nil {
			_ = c.Close() // wakes the reader
		}
	})
	err := s.read(c)
	_ = c.Close()
	cancel()
	close(s.done)
	s.handlers.Wait()
	switch {
	case t.ctx.Err() != nil:
	case errors.Is(err, errProtocol):
		t.log.Error("closed call connection of a peer that broke the protocol", "node", from.NodeID, "version", from.Version, "error", err)
	default:
		t.log.Debug("call connection ended", "node", from.NodeID, "reason", err)
	}
}

// read reads requests and starts their handlers.
func (s *server) read(c *conn) error {
	fr := &frameReader{r: bufio.NewReaderSize(idleReader{c, s.t.limits.idle}, maxChunk), max: s.t.limits.message}
	for {
		m, err := fr.next()
		if err != nil {
			return err
		}
		switch m.kind {
		case framePing:
			watch.Signal(s.w.pong)
		case frameCancel:
			s.mu.Lock()
			if cancel := s.running[m.id]; cancel != nil {
				cancel()
			}
			s.mu.Unlock()
		case frameRequest:
			if err := s.start(m); err != nil {
				return err
			}
		default:
			return fmt.Errorf("%w: frame of kind %d from the dialling side", errProtocol, m.kind)
		}
	}
}

// start runs the handler of a request, or responds with why it does not.
func (s *server) start(m message) error {
	if err := s.t.checkListed(s.from.NodeID); err != nil && m.method != MethodJoin {
		s.send(message{id: m.id, kind: frameError, payload: []byte(err.Error())})
		return nil
	}
	s.t.mu.Lock()
	h := s.t.handlers[m.method]
	s.t.mu.Unlock()
	if h == nil {
		s.send(message{id: m.id, kind: frameNoMethod})
		return nil
	}
	s.mu.Lock()
	if s.running[m.id] != nil {
		s.mu.Unlock()
		return fmt.Errorf("%w: request id %d is in use", errProtocol, m.id)
	}
	limit := s.t.limits.handlers
	if len(s.running) >= limit || s.unsent >= limit || s.bytes+len(m.payload) > bytesPerConn*s.t.limits.message {
		s.mu.Unlock()
		s.send(message{id: m.id, kind: frameBusy})
		return nil
	}
	ctx, cancel := context.WithCancel(s.ctx)
	s.running[m.id] = cancel
	s.bytes += len(m.payload)
	s.mu.Unlock()
	s.handlers.Go(func() { s.handle(ctx, cancel, h, m) })
	return nil
}

// handle runs one handler and sends its response.
func (s *server) handle(ctx context.Context, cancel context.CancelFunc, h Handler, m message) {
	size := len(m.payload)
	defer cancel()
	payload, err := h(ctx, s.from, m.payload)
	reply := message{id: m.id, kind: frameResponse, payload: payload}
	if most := s.t.limits.response; err == nil && len(payload) > most {
		err = fmt.Errorf("response of %d bytes, at most %d are allowed", len(payload), most)
	}
	if err != nil {
		text := err.Error()
		reply.kind = frameError
		reply.payload = []byte(text[:min(len(text), maxErrorText)])
	}
	// A request stops counting before its response is sent. So a caller that keeps to the limit
	// never gets ErrBusy. Unsent responses have a limit of their own: a peer that does not read
	// them gets no more handlers.
	replyBytes := len(reply.payload)
	s.mu.Lock()
	delete(s.running, m.id)
	s.unsent++
	s.bytes += replyBytes - size
	s.mu.Unlock()
	s.queue(&outgoing{message: reply, taken: func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unsent--
		s.bytes -= replyBytes
	}})
}

// send queues a message. If the connection has ended, it does nothing.
func (s *server) send(m message) { s.queue(&outgoing{message: m}) }

func (s *server) queue(o *outgoing) {
	select {
	case s.w.queue(o) <- o:
	case <-s.done:
	}
}
