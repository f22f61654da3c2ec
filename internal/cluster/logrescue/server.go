package logrescue

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

const pageBytes = 1 << 20

// request is the request of transport.MethodLogStart, which takes at most one loss, and of transport.MethodLostBatches. The
// responses to MethodLostBatches are the pages of one JSON stream of found values. An empty page ends the stream.
type request struct {
	Group   uint32     `json:"group"`
	Applied uint64     `json:"applied"`          // the losses lie in the entries up to it
	Losses  []fsm.Loss `json:"losses,omitempty"` // with page 0
	Page    int        `json:"page"`
}

// stream is one caller's position in the lost batches.
type stream struct {
	reader  *reader
	page    int
	pending bytes.Buffer
}

// Server reads this node's Raft logs for any node. Safe for concurrent use.
type Server struct {
	node     *raftnode.Node
	handlers peercall.Handlers
	spool    openSpool

	mu      sync.Mutex
	streams map[int32]*stream // by caller, between its calls
}

// Serve registers the peer calls, so the node must not be open yet.
func Serve(n *raftnode.Node) *Server {
	s := &Server{node: n, handlers: peercall.Handlers{}, spool: noSpool, streams: make(map[int32]*stream)}
	logStartCall.Handle(s.handlers, s.reach)
	lostBatchesCall.HandleFrom(s.handlers, s.lostBatches)
	for method, h := range s.handlers {
		n.Handle(method, h)
	}
	return s
}

var logStartCall = peercall.NewMethod[request, uint64](transport.MethodLogStart, "a request for the start of a Raft log")

// reach returns the first index from which the node has the batches of a loss, 0 if its log is empty.
func (s *Server) reach(ctx context.Context, q request) (uint64, error) {
	first, err := s.logStart(ctx, q)
	if err != nil {
		return 0, err
	}
	return (&spooled{open: s.spool, losses: q.Losses, first: first}).reach()
}

// logStart returns the log's first index, 0 if it is empty.
func (s *Server) logStart(ctx context.Context, q request) (uint64, error) {
	g := s.node.Group(q.Group)
	if g == nil {
		return 0, fmt.Errorf("there is no Raft group %d", q.Group)
	}
	if _, err := g.Log().Applied().Wait(ctx, q.Applied); err != nil {
		return 0, err
	}
	return g.LogStatus().FirstIndex, nil
}

var lostBatchesCall = peercall.NewMethod[request, []byte](transport.MethodLostBatches, "a request for lost batches")

func (s *Server) lostBatches(ctx context.Context, from transport.Hello, q request) ([]byte, error) {
	st, err := s.takeStream(ctx, from.NodeID, q)
	if err != nil {
		return nil, err
	}

	page, err := st.nextPage(ctx)
	if len(page) > 0 && ctx.Err() == nil {
		s.keepStream(from.NodeID, st)
	} else {
		st.close()
	}
	return page, err
}

// keepStream stores a stream until the caller's next call. It closes a stream that an overlapping call has stored.
func (s *Server) keepStream(caller int32, st *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams[caller].close()
	s.streams[caller] = st
}

// takeStream returns the stream that a request continues or begins. It closes the caller's stream if the request does not
// continue it.
func (s *Server) takeStream(ctx context.Context, caller int32, q request) (*stream, error) {
	s.mu.Lock()
	st := s.streams[caller]
	delete(s.streams, caller)
	s.mu.Unlock()

	if q.Page != 0 && st != nil && st.page == q.Page {
		return st, nil
	}

	st.close()
	if q.Page != 0 {
		return nil, errors.New("the reading was interrupted")
	}

	first, err := s.logStart(ctx, q)
	if err != nil {
		return nil, err
	}
	if first == 0 {
		return nil, errors.New("the Raft log is empty")
	}

	log := s.node.Group(q.Group).Log()
	r, err := newReader(ctx, log, first, log.Applied().Get(), q.Losses)
	if err != nil {
		return nil, err
	}

	r.spooled = spooled{open: s.spool, losses: q.Losses, first: first}
	return &stream{reader: r}, nil
}

// close releases the stream's open spool file, if it has one. The stream may be nil.
func (st *stream) close() {
	if st != nil {
		st.reader.spooled.close()
	}
}

func (st *stream) nextPage(ctx context.Context) ([]byte, error) {
	out := json.NewEncoder(&st.pending)
	for st.pending.Len() < pageBytes && ctx.Err() == nil {
		all, err := st.reader.read()
		if errors.Is(err, errEnd) {
			break
		}
		if err != nil {
			return nil, err
		}

		for _, f := range all {
			if err := out.Encode(f); err != nil {
				return nil, err
			}
		}
	}

	st.page++
	return bytes.Clone(st.pending.Next(pageBytes)), ctx.Err()
}

// pages is the caller's end of a stream.
type pages struct {
	next func() ([]byte, error)
	rest []byte
	err  error
}

func (p *pages) Read(into []byte) (int, error) {
	if len(p.rest) == 0 && p.err == nil {
		p.rest, p.err = p.next()
	}
	if len(p.rest) == 0 && p.err == nil {
		p.err = io.EOF
	}

	n := copy(into, p.rest)
	p.rest = p.rest[n:]
	return n, p.err
}
