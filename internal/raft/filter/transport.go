package filter

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/internal/raft/filter/pipeline"
	"lockstep/internal/sys/tracemark"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// Config connects the filters to a Raft group. Every field is required, and any goroutine may call the functions.
type Config struct {
	Group    uint32
	Self     raft.ServerID
	Log      raft.LogStore // Raft itself must use Transport.Log
	Pipeline pipeline.Config
	Logger   hclog.Logger

	// ElectionTimeout is the configured election timeout.
	ElectionTimeout time.Duration
	// FlushTerm returns when Raft's current term is on disk.
	FlushTerm func() error
	// VotedRecently reports whether this node has voted in a term or a later one, in an election that may still end.
	VotedRecently func(term uint64) bool
	// OnVote is called when a voter has responded to this node's RequestVote, whether or not it granted the vote.
	OnVote func(term uint64, took time.Duration)
	// OnMatch is called when a follower has confirmed this leader's entries up to an index. It must not block.
	OnMatch func(node int32, term, index uint64)
}

// Transport is the raft.Transport of one group. Any goroutine may call its methods.
type Transport struct {
	cfg       Config
	wire      *transport.GroupTransport
	ctx       context.Context // ends when the wire is closed
	requests  chan raft.RPC
	pipelines *pipeline.Leader

	started chan struct{} // closed by Start, after it has prepared the next three fields
	raft    *raft.Raft
	filters []filter
	receive receiver // all filters, and then Raft

	// These filters have methods that the owner of the group uses.
	suspension  *suspension
	timeoutNow  *timeoutNow
	lease       *readLease
	heartbeats  *heartbeats
	snapshots   *repeatedSnapshot
	replacedLog *replacedLog

	spawning sync.Mutex // held while wg grows, and while the wire is closed
	wg       sync.WaitGroup
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// Open opens a group on a node's port. Requests wait until Start is called. Close the transport before you wait for
// raft.Shutdown, which would otherwise wait for requests to dead peers.
func Open(port *transport.Transport, cfg Config) (*Transport, error) {
	t := &Transport{cfg: cfg, requests: make(chan raft.RPC), pipelines: pipeline.NewLeader(cfg.Pipeline), started: make(chan struct{})}
	t.suspension = &suspension{}
	t.timeoutNow = &timeoutNow{t: t}
	t.lease = newReadLease(t)
	t.heartbeats = &heartbeats{t: t, newest: make(chan *raft.AppendEntriesRequest)}
	t.snapshots = &repeatedSnapshot{t: t, installing: make(chan struct{}, 1)}
	t.replacedLog = &replacedLog{LogStore: cfg.Log, busy: make(chan struct{}, 1)}
	t.filters = newFilters(t)

	opened := make(chan struct{})
	defer close(opened)
	wire, err := port.RaftTransport(cfg.Group, cfg.Logger, func(req any, snapshot io.Reader, from *transport.Hello) (any, error) {
		<-opened
		if err := t.awaitStart(); err != nil {
			return nil, err
		}
		return t.receive(incoming{req, snapshot, from})
	})
	if err != nil {
		return nil, err
	}
	t.wire = wire
	t.ctx = wire.Context()
	return t, nil
}

// Start is called once, with the instance that uses this transport.
func (t *Transport) Start(r *raft.Raft) {
	t.raft = r
	t.receive = t.askRaft
	for _, f := range slices.Backward(t.filters) {
		next := t.receive
		t.receive = func(in incoming) (any, error) { return f.receive(in, next) }
	}
	close(t.started)
	t.spawn(t.heartbeats.forward)
}

func (t *Transport) awaitStart() error {
	if watch.Closed(t.started) {
		return nil
	}
	select {
	case <-t.started:
		return nil
	case <-t.ctx.Done():
		return raft.ErrTransportShutdown
	}
}

// spawn runs f in a goroutine that Close waits for, unless the transport is closed.
func (t *Transport) spawn(f func()) {
	t.spawning.Lock()
	defer t.spawning.Unlock()
	if t.ctx.Err() == nil {
		t.wg.Go(f)
	}
}

// Close implements raft.WithClose. It ends all requests, and is idempotent.
func (t *Transport) Close() error {
	t.spawning.Lock()
	err := t.wire.Close()
	t.spawning.Unlock()
	t.wg.Wait()
	return err
}

// leads reports whether Raft is the leader of a term. It reads the term last, because the term only grows.
func (t *Transport) leads(term uint64) bool {
	return t.raft.State() == raft.Leader && t.raft.CurrentTerm() == term
}

// follows reports whether Raft follows a leader in a term. It reads the term last, because the term grows before Raft votes for
// another leader.
func (t *Transport) follows(leader []byte, term uint64) bool {
	_, id := t.raft.LeaderWithID()
	return t.raft.State() == raft.Follower && string(id) == string(leader) && t.raft.CurrentTerm() == term
}

// servers returns Raft's latest configuration.
func (t *Transport) servers() []raft.Server { return t.raft.GetConfiguration().Configuration().Servers }

func (t *Transport) voters() (ids []raft.ServerID) {
	for _, s := range t.servers() {
		if s.Suffrage == raft.Voter {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

func hasServer(servers []raft.Server, id raft.ServerID) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == id })
}

// header returns the header that Raft puts on this node's messages.
func (t *Transport) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.cfg.Self), Addr: t.EncodePeer(t.cfg.Self, t.LocalAddr())}
}

// askRaft passes a request to Raft's main loop and waits for the response.
func (t *Transport) askRaft(in incoming) (any, error) {
	if req, ok := in.request.(*transport.TimeoutNowRequest); ok {
		in.request = &raft.TimeoutNowRequest{RPCHeader: req.RPCHeader}
	}

	responses := make(chan raft.RPCResponse, 1)
	select {
	case t.requests <- raft.RPC{Command: in.request, Reader: in.snapshot, RespChan: responses}:
	case <-t.ctx.Done():
		return nil, raft.ErrTransportShutdown
	}
	select {
	case r := <-responses:
		if req, ok := in.request.(*raft.AppendEntriesRequest); ok {
			tracemark.Note(tracemark.Stored, int64(t.cfg.Group), int64(lastIndex(req)))
		}
		return r.Response, r.Error
	case <-t.ctx.Done():
		return nil, raft.ErrTransportShutdown
	}
}

// tellRaft passes a request of this node's own to Raft's main loop, and reports whether the loop took it before ctx ended.
func (t *Transport) tellRaft(ctx context.Context, request any) bool {
	select {
	case t.requests <- raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)}:
		return true
	case <-ctx.Done():
		return false
	}
}

// ReachMainLoop reports whether Raft's main loop takes a request before ctx ends. The request has no header, so Raft refuses it
// without any effect.
func (t *Transport) ReachMainLoop(ctx context.Context) bool { return t.tellRaft(ctx, struct{}{}) }

// ReceivedWithin reports whether a part of a large request has arrived within the last d.
func (t *Transport) ReceivedWithin(d time.Duration) bool { return t.wire.ReceivedWithin(d) }

// call sends a request through the filters, and waits for its response.
func (t *Transport) call(out *outgoing) error {
	for {
		if err := t.beforeSend(out); err != nil {
			return err
		}

		out.sent = time.Now()
		peer, err := t.wire.Call(out.ctx, out.to, out.request, out.response, out.snapshot)
		if err == nil {
			out.peer = peer
			return t.afterResponse(out)
		}
		if !slices.ContainsFunc(t.filters, func(f filter) bool { return f.afterFailure(out, err) }) {
			return err
		}
	}
}

func (t *Transport) beforeSend(out *outgoing) error {
	if err := t.awaitStart(); err != nil {
		return err
	}
	for _, f := range t.filters {
		if err := f.beforeSend(out); err != nil {
			return err
		}
	}
	return nil
}

func (t *Transport) afterResponse(out *outgoing) error {
	for _, f := range t.filters {
		if err := f.afterResponse(out); err != nil {
			return err
		}
	}
	return nil
}

func (t *Transport) newOutgoing(id raft.ServerID, address raft.ServerAddress, request, response any) *outgoing {
	return &outgoing{ctx: t.ctx, to: raft.Server{ID: id, Address: address}, request: request, response: response}
}

// AppendEntries implements raft.Transport.
func (t *Transport) AppendEntries(id raft.ServerID, address raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	node := transport.NodeOf(id)
	return t.pipelines.Replicate(node, req, resp, func(part *raft.AppendEntriesRequest) error {
		err := t.call(t.newOutgoing(id, address, part, resp))
		if err != nil {
			t.pipelines.NoteFailure(node)
		}
		return err
	})
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(id raft.ServerID, address raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.call(t.newOutgoing(id, address, req, resp))
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(id raft.ServerID, address raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.call(t.newOutgoing(id, address, req, resp))
}

// InstallSnapshot implements raft.Transport.
func (t *Transport) InstallSnapshot(id raft.ServerID, address raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	out := t.newOutgoing(id, address, req, resp)
	out.snapshot = data
	return t.call(out)
}

// TimeoutNow implements raft.Transport. Only the library's own leadership transfer calls it; see SendTimeoutNow.
func (t *Transport) TimeoutNow(id raft.ServerID, address raft.ServerAddress, _ *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	return t.SendTimeoutNow(t.ctx, raft.Server{ID: id, Address: address}, t.raft.CurrentTerm(), t.raft.LastIndex())
}

// Consumer implements raft.Transport.
func (t *Transport) Consumer() <-chan raft.RPC { return t.requests }

// LocalAddr implements raft.Transport.
func (t *Transport) LocalAddr() raft.ServerAddress { return t.wire.LocalAddr() }

// SendAhead is pipeline.Leader.SendAhead.
func (t *Transport) SendAhead(entries []*raft.Log, commit uint64) {
	t.pipelines.SendAhead(entries, commit)
	runtime.Gosched() // with GOMAXPROCS 1, send before the local write: replication takes longer
}

// SendCommit tells the followers Raft's commit index at once, if this node leads. It reads the term last: the leader of that term
// has every entry that was committed before.
func (t *Transport) SendCommit() {
	commit := t.raft.CommitIndex()
	t.pipelines.SendCommit(t.raft.CurrentTerm(), commit)
}

// AppendEntriesPipeline implements raft.Transport.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, address raft.ServerAddress) (raft.AppendPipeline, error) {
	to := raft.Server{ID: id, Address: address}
	stream, err := t.wire.Stream(t.ctx, to)
	if err != nil {
		return nil, fmt.Errorf("open an append pipeline: %w", err)
	}

	ctx, cancel := context.WithCancel(t.ctx)
	return t.pipelines.Open(transport.NodeOf(id), &appendStream{t, to, stream, ctx, cancel}), nil
}

// appendStream implements pipeline.Stream, and passes its requests and responses through the filters.
type appendStream struct {
	t      *Transport
	to     raft.Server
	stream *transport.RaftStream
	ctx    context.Context
	cancel context.CancelFunc
}

func (s *appendStream) Send(req *raft.AppendEntriesRequest) error {
	out := &outgoing{ctx: s.ctx, to: s.to, request: req}
	if err := s.t.beforeSend(out); err != nil {
		return err
	}
	s.mark(tracemark.Sent, req)
	return s.stream.Send(out.request)
}

func (s *appendStream) Receive(req *raft.AppendEntriesRequest, sent time.Time, resp *raft.AppendEntriesResponse) error {
	if err := s.stream.Receive(resp); err != nil {
		return err
	}
	s.mark(tracemark.Confirmed, req)
	return s.t.afterResponse(&outgoing{ctx: s.ctx, to: s.to, request: req, response: resp, sent: sent, peer: s.stream.Peer})
}

func (s *appendStream) mark(mark string, req *raft.AppendEntriesRequest) {
	tracemark.Note(mark, int64(s.t.cfg.Group), int64(lastIndex(req)), int64(s.stream.Peer.NodeID))
}

func (s *appendStream) Close() error {
	s.cancel()
	return s.stream.Close()
}
