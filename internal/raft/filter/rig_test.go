package filter

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/internal/raft/filter/pipeline"
	"lockstep/internal/raft/raftnode/ballot"
	"lockstep/internal/testkit/simnet"
	"lockstep/transport"
)

// timeout is the heartbeat and election timeout of the node under test.
const timeout = time.Second

// rig is node 1, which runs the real library, and the nodes 2 to 4, which the test plays on the wire.
type rig struct {
	t       *testing.T
	leftOut string // the name of a filter that node 1 lacks
	net     *simnet.Network
	peers   map[int32]*peer

	trans *Transport
	raft  *raft.Raft
	store *store
	fsm   *raft.MockFSM

	votedLately atomic.Bool
	matched     atomic.Uint64
}

func newRig(t *testing.T, leftOut string) *rig {
	r := &rig{t: t, leftOut: leftOut, net: simnet.New(1), peers: make(map[int32]*peer), store: &store{InmemStore: raft.NewInmemStore()}, fsm: new(raft.MockFSM)}
	for id := int32(2); id <= 4; id++ {
		r.peers[id] = &peer{t: t, id: id}
	}
	return r
}

func nameOf(f filter) string { return fmt.Sprintf("%T", f) }

type admitAll struct{}

func (admitAll) Admit(transport.Hello, bool) error { return nil }

func (r *rig) openPort(id int32, heartbeatTimeout time.Duration) *transport.Transport {
	addresses := make(map[int32]string)
	for id := int32(1); id <= 4; id++ {
		addresses[id] = simnet.Address(id)
	}

	self := transport.Hello{ClusterID: "test", NodeID: id, Groups: 1, HeartbeatTimeout: heartbeatTimeout, ReadLease: MaxReadLease}
	port := transport.New(transport.Config{Self: self, Listen: addresses[id], Peers: addresses, Network: r.net.Host(id)}, admitAll{})
	r.must(port.Open())
	r.t.Cleanup(func() { r.must(port.Close()) })
	return port
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func configurationOf(voters, learners []int32) (c raft.Configuration) {
	for _, id := range slices.Concat(voters, learners) {
		s := raft.Server{ID: transport.ServerID(id), Address: raft.ServerAddress(simnet.Address(id))}
		if slices.Contains(learners, id) {
			s.Suffrage = raft.Nonvoter
		}
		c.Servers = append(c.Servers, s)
	}
	return c
}

// start starts node 1 as a follower. Its log has the configuration at index 1, in term 1.
func (r *rig) start(voters []int32, learners ...int32) {
	for id, p := range r.peers {
		if p.timeout == 0 {
			p.timeout = timeout
		}
		p.port = r.openPort(id, p.timeout)
		p.open()
	}

	terms := ballot.New(r.store)
	var err error
	r.trans, err = Open(r.openPort(1, timeout), Config{Self: "1", Log: r.store, Pipeline: pipeline.Config{MaxEntries: 8},
		Logger: hclog.NewNullLogger(), ElectionTimeout: timeout, FlushTerm: terms.Flush,
		VotedRecently: func(uint64) bool { return r.votedLately.Load() },
		OnVote:        func(uint64, time.Duration) {},
		OnMatch:       func(_ int32, _, index uint64) { r.matched.Store(index) }})
	r.must(err)
	r.trans.filters = slices.DeleteFunc(r.trans.filters, func(f filter) bool { return nameOf(f) == r.leftOut })

	conf := raft.DefaultConfig()
	conf.LocalID, conf.Logger, conf.MaxAppendEntries = "1", hclog.NewNullLogger(), 8
	conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = timeout, timeout, timeout
	snapshots := raft.NewInmemSnapshotStore()
	r.must(raft.BootstrapCluster(conf, r.store, r.store, snapshots, r.trans, configurationOf(voters, learners)))
	r.raft, err = raft.NewRaft(conf, r.fsm, r.trans.Log(), terms, snapshots, r.trans)
	r.must(err)
	r.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if req, ok := o.Data.(raft.RequestVoteRequest); ok {
			terms.NoteRequest(req.Term)
		}
		return false
	}))
	r.trans.Start(r.raft)
	r.t.Cleanup(func() {
		down := r.raft.Shutdown()
		r.must(errors.Join(r.trans.Close(), down.Error()))
	})
}

// lead starts node 1, and waits until it has been elected in term 2 and has sent its first requests.
func (r *rig) lead(voters []int32, learners ...int32) {
	r.start(voters, learners...)
	if !within(3*timeout, func() bool { return r.raft.State() == raft.Leader }) {
		r.t.Fatal("node 1 is not elected")
	}
	pass(timeout / 4)
}

// sendAhead lets the leader send its entries before it writes them, as package raftnode does.
func (r *rig) sendAhead() {
	r.store.beforeWrite.Store(new(func(entries []*raft.Log) { r.trans.SendAhead(entries, r.raft.CommitIndex()) }))
}

func pass(d time.Duration) { <-time.After(d) }

func within(d time.Duration, done func() bool) bool {
	for end := time.Now().Add(d); !done(); pass(5 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// store is deleted by a snapshot and writes a vote in one step, as the real stores do.
type store struct {
	*raft.InmemStore
	stall       atomic.Int64                      // nanoseconds that an append takes
	beforeWrite atomic.Pointer[func([]*raft.Log)] // called with the entries of each append, if it is set
}

func (*store) IsMonotonic() bool { return true }

func (s *store) StoreLogs(entries []*raft.Log) error {
	if hook := s.beforeWrite.Load(); hook != nil {
		(*hook)(entries)
	}
	pass(time.Duration(s.stall.Load()))
	return s.InmemStore.StoreLogs(entries)
}

func (s *store) Set(key, value []byte) error {
	for key, value := range ballot.Fields(key, value) {
		if err := s.InmemStore.Set([]byte(key), value); err != nil {
			return err
		}
	}
	return nil
}

func (s *store) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

func (s *store) GetUint64(key []byte) (uint64, error) {
	raw, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(raw), nil
}

// peer grants and accepts whatever node 1 asks, and remembers the requests.
type peer struct {
	t       *testing.T
	id      int32
	timeout time.Duration // in its Hello
	port    *transport.Transport
	wire    *transport.GroupTransport

	mu       sync.Mutex // guards what follows
	serverID string     // in its responses
	disturb  func(req any) error
	got      []any
}

func (p *peer) open() {
	var err error
	if p.wire, err = p.port.RaftTransport(0, hclog.NewNullLogger(), p.handle); err != nil {
		p.t.Fatal(err)
	}
}

// disturbWith sets a function that may delay each request, or fail it. nil ends that.
func (p *peer) disturbWith(f func(req any) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disturb = f
}

// hangAtEntries lets requests with entries wait until release is called, or the test ends.
func (p *peer) hangAtEntries() (release func()) {
	released := make(chan struct{})
	p.disturbWith(func(req any) error {
		if a, ok := req.(*raft.AppendEntriesRequest); ok && len(a.Entries) > 0 {
			select {
			case <-released:
			case <-p.t.Context().Done():
			}
		}
		return nil
	})
	return func() { close(released) }
}

func (p *peer) handle(request any, _ io.Reader, _ *transport.Hello) (any, error) {
	p.mu.Lock()
	p.got = append(p.got, request)
	disturb, header := p.disturb, raft.RPCHeader{ID: []byte(p.serverID)}
	p.mu.Unlock()
	if disturb != nil {
		if err := disturb(request); err != nil {
			return nil, err
		}
	}

	switch req := request.(type) {
	case *raft.AppendEntriesRequest:
		return &raft.AppendEntriesResponse{RPCHeader: header, Term: req.Term, Success: true}, nil
	case *raft.RequestVoteRequest:
		return &raft.RequestVoteResponse{RPCHeader: header, Term: req.Term, Granted: true}, nil
	case *raft.RequestPreVoteRequest:
		return &raft.RequestPreVoteResponse{RPCHeader: header, Term: req.Term, Granted: true}, nil
	}
	return nil, fmt.Errorf("unexpected %T", request)
}

// take returns the requests of a type that a peer has got, and forgets all.
func take[R any](p *peer) (requests []*R) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, req := range p.got {
		if r, ok := req.(*R); ok {
			requests = append(requests, r)
		}
	}
	p.got = nil
	return requests
}

// gotEntry reports whether a peer has been sent an entry of a type since the last look.
func (p *peer) gotEntry(kind raft.LogType) bool {
	return slices.ContainsFunc(take[raft.AppendEntriesRequest](p), func(a *raft.AppendEntriesRequest) bool {
		return slices.ContainsFunc(a.Entries, func(e *raft.Log) bool { return e.Type == kind })
	})
}

func (p *peer) header() raft.RPCHeader {
	id := []byte(transport.ServerID(p.id))
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: peerName(id, []byte("localhost:7400"))}
}

// ask sends a request to node 1, and returns its response.
func ask[R any](p *peer, req any, snapshot io.Reader) (*R, error) {
	resp := new(R)
	_, err := p.wire.Call(p.wire.Context(), raft.Server{ID: "1"}, req, resp, snapshot)
	return resp, err
}

// position is the index and the term of an entry.
type position struct{ index, term uint64 }

// first is the entry with the configuration.
var first = position{1, 1}

// appends sends n commands of a term after an entry, and reports whether node 1 accepts them.
func (p *peer) appends(term uint64, after position, n int, commit uint64) bool {
	req := &raft.AppendEntriesRequest{RPCHeader: p.header(), Term: term, PrevLogEntry: after.index, PrevLogTerm: after.term, LeaderCommitIndex: commit}
	for range n {
		req.Entries = append(req.Entries, &raft.Log{Index: lastIndex(req) + 1, Term: term, Data: fmt.Appendf(nil, "of term %d", term)})
	}
	resp, err := ask[raft.AppendEntriesResponse](p, req, nil)
	return err == nil && resp.Success
}

func (p *peer) beats(term uint64) bool { return p.appends(term, position{}, 0, 0) }

func (p *peer) getsVote(term uint64, last position) bool {
	resp, err := ask[raft.RequestVoteResponse](p, &raft.RequestVoteRequest{RPCHeader: p.header(), Term: term, LastLogIndex: last.index, LastLogTerm: last.term}, nil)
	return err == nil && resp.Granted
}

func (p *peer) getsPreVote(term uint64, last position) bool {
	resp, err := ask[raft.RequestPreVoteResponse](p, &raft.RequestPreVoteRequest{RPCHeader: p.header(), Term: term, LastLogIndex: last.index, LastLogTerm: last.term}, nil)
	return err == nil && resp.Granted
}
