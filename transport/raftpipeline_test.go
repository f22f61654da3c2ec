package transport

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"lockstep/transport/pipeline"
)

func pipelineConfig(term func() uint64) pipeline.Config {
	return pipeline.Config{MaxEntries: 8, Term: term}
}

// raftPair returns the Raft transports of two nodes.
func raftPair(t *testing.T) (from, to *GroupTransport, at raft.ServerAddress) {
	t.Helper()
	x, y := pair(t)
	serveAll(t, x, y)
	var ends [2]*GroupTransport
	for i, n := range []*testNode{x, y} {
		var err error
		if ends[i], err = n.RaftTransport(0, n.log); err != nil {
			t.Fatal(err)
		}
		ends[i].UsePipelines(pipelineConfig(func() uint64 { return 1 }))
	}
	return ends[0], ends[1], raft.ServerAddress(y.Addr().String())
}

// entryAfter is a request with one entry.
func entryAfter(index uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: index, PrevLogTerm: 1, Entries: []*raft.Log{{Index: index + 1, Term: 1}}}
}

// Entries arrive once and in order, and so do the responses.
func TestRaftPipelineKeepsItsOrder(t *testing.T) {
	from, to, at := raftPair(t)
	const n = 2000
	go func() {
		for last := uint64(1); last <= n; {
			rpc := <-to.Consumer()
			req := rpc.Command.(*raft.AppendEntriesRequest)
			rpc.Respond(&raft.AppendEntriesResponse{Success: req.PrevLogEntry == last}, nil)
			last += uint64(len(req.Entries))
		}
	}()
	p, err := from.AppendEntriesPipeline("2", at)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	for i := range uint64(n) {
		if _, err := p.AppendEntries(entryAfter(i+1), new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		if i%5 < 4 {
			continue
		}
		for want := i - 3; want <= i+1; want++ {
			f := within(t, p.Consumer(), "an answer")
			if f.Error() != nil || !f.Response().Success || f.Request().PrevLogEntry != want {
				t.Fatalf("answer %d is %+v, to %+v: %v", want, f.Response(), f.Request(), f.Error())
			}
		}
	}
}

// When a pipeline ends, waiting senders and waiting callers get an error.
func TestRaftPipelineEnds(t *testing.T) {
	ends := map[string]func(p raft.AppendPipeline, to *GroupTransport) error{
		"closed":      func(p raft.AppendPipeline, _ *GroupTransport) error { return p.Close() },
		"peer closes": func(_ raft.AppendPipeline, to *GroupTransport) error { return to.Close() },
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			from, to, at := raftPair(t)
			p, err := from.AppendEntriesPipeline("2", at)
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			futures, ended := make(chan raft.AppendFuture, 100), make(chan error, 1)
			go func() {
				for i := range uint64(cap(futures)) {
					f, err := p.AppendEntries(entryAfter(i+1), new(raft.AppendEntriesResponse))
					if err != nil {
						ended <- err
						return
					}
					futures <- f
				}
			}()
			first := within(t, futures, "the first request to be sent")
			rpc := within(t, to.Consumer(), "the first request to arrive") // it gets no response
			if rpc.Command.(*raft.AppendEntriesRequest).PrevLogEntry != 1 {
				t.Error("another request arrived")
			}
			if err := end(p, to); err != nil {
				t.Fatal(err)
			}
			if err := within(t, ended, "the sender to be set free"); err == nil {
				t.Error("a pipeline that ended took a request")
			}
			failed := make(chan error, 1)
			go func() { failed <- first.Error() }()
			if err := within(t, failed, "the first answer to be given up"); err == nil {
				t.Error("a request that nobody answered succeeded")
			}
			select {
			case <-p.Consumer():
				t.Error("Raft got an answer that never came")
			default:
			}
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{}, new(raft.AppendEntriesResponse)); !errors.Is(err, raft.ErrPipelineShutdown) {
				t.Errorf("after the end: %v", err)
			}
		})
	}
}

// If a follower rejects entries, the pipeline ends: Raft reads no further responses, and a
// sender that waits for room would wait for ever.
func TestRaftPipelineEndsAtBadAnswer(t *testing.T) {
	from, to, at := raftPair(t)
	go func() {
		for i := 0; ; i++ {
			select {
			case rpc := <-to.Consumer():
				rpc.Respond(&raft.AppendEntriesResponse{Success: i == 0}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	p, err := from.AppendEntriesPipeline("2", at)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	ended := make(chan error, 1)
	go func() {
		for i := uint64(1); ; i++ {
			if _, err := p.AppendEntries(entryAfter(i), new(raft.AppendEntriesResponse)); err != nil {
				ended <- err
				return
			}
		}
	}()
	if f := within(t, p.Consumer(), "the first answer"); !f.Response().Success {
		t.Fatal("the first request was rejected")
	}
	for within(t, p.Consumer(), "the bad answer").Response().Success {
	}
	_ = within(t, ended, "the sender to be set free") // responses are not read now
}

// The receiver may read less of a snapshot than was sent. The rest is not taken for the next
// request.
func TestRaftSnapshotIsStreamed(t *testing.T) {
	from, to, at := raftPair(t)
	const size = 3 << 20
	for _, reads := range []int64{size, 1000, 0} {
		got := make(chan int64, 1)
		go func() {
			rpc := <-to.Consumer()
			n, _ := readAtMost(rpc.Reader, reads)
			got <- n
			rpc.Respond(&raft.InstallSnapshotResponse{Success: reads == size}, nil)
		}()
		var resp raft.InstallSnapshotResponse
		if err := from.InstallSnapshot("2", at, &raft.InstallSnapshotRequest{Term: 1, Size: size}, &resp, zeros{}); err != nil {
			t.Fatalf("a reader of %d bytes: %v", reads, err)
		}
		if n := within(t, got, "the snapshot"); n != reads || resp.Success != (reads == size) {
			t.Errorf("%d bytes of %d were read, answered %v", n, reads, resp.Success)
		}
	}
	short := io.LimitReader(zeros{}, size-1)
	if err := from.InstallSnapshot("2", at, &raft.InstallSnapshotRequest{Term: 1, Size: size}, &raft.InstallSnapshotResponse{}, short); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a snapshot that is shorter than it says: %v", err)
	}
	cut := within(t, to.Consumer(), "the head of the short snapshot")
	if n, _ := io.Copy(io.Discard, cut.Reader); n >= size { // Raft checks the size, too
		t.Errorf("%d bytes were read of a snapshot whose stream ended", n)
	}
	cut.Respond(&raft.InstallSnapshotResponse{}, nil)
	go func() { rpc := <-to.Consumer(); rpc.Respond(&raft.TimeoutNowResponse{}, nil) }()
	if err := from.TimeoutNow("2", at, &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{}); err != nil {
		t.Errorf("behind a snapshot: %v", err)
	}
}

// A heartbeat of the followed leader gets a response while Raft's main loop waits for the disk. The
// main loop receives it later. A heartbeat of a new term must wait, because only the main loop
// may change the term.
func TestHeartbeatsDoNotWaitForRaft(t *testing.T) {
	from, to, at := raftPair(t)
	to.RespondToHeartbeats(func(leader raft.ServerID, term uint64) bool { return leader == "1" && term == 9 })
	beat := func(term, lastLog uint64) <-chan error {
		answered := make(chan error, 1)
		go func() {
			var resp raft.AppendEntriesResponse
			req := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{Addr: []byte("a"), ID: []byte("1")}, Term: term}
			err := from.AppendEntries("2", at, req, &resp)
			if err == nil && (resp.Term != term || resp.LastLog != lastLog || !resp.Success) {
				err = fmt.Errorf("another answer: %+v", resp)
			}
			answered <- err
		}()
		return answered
	}
	for range 3 {
		if err := within(t, beat(9, 0), "the answer to a heartbeat"); err != nil {
			t.Error(err)
		}
	}
	const ofMainLoop = 77 // an immediate response names no last entry
	newer := beat(10, ofMainLoop)
	for seen := map[uint64]bool{}; !seen[9] || !seen[10]; { // in either order
		rpc := within(t, to.Consumer(), "a heartbeat in the main loop")
		term := rpc.Command.(*raft.AppendEntriesRequest).Term
		if seen[term] {
			t.Errorf("a second heartbeat of term %d", term)
		}
		seen[term] = true
		rpc.Respond(&raft.AppendEntriesResponse{Term: term, LastLog: ofMainLoop, Success: true}, nil)
	}
	if err := within(t, newer, "the answer to a heartbeat of a new term"); err != nil {
		t.Error(err)
	}
}

// Two nodes with the same address are two candidates, whichever build asks for the vote.
func TestPeersWithSameAddress(t *testing.T) {
	from, to, at := raftPair(t)
	names := map[string]bool{}
	for _, id := range []string{"1", "3"} {
		for _, addr := range [][]byte{[]byte("localhost:7400"), from.EncodePeer(raft.ServerID(id), "localhost:7400")} {
			go func() {
				_ = from.RequestVote("2", at, &raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ID: []byte(id), Addr: addr}, Term: 1}, &raft.RequestVoteResponse{})
			}()
			rpc := within(t, to.Consumer(), "a request for a vote")
			rpc.Respond(&raft.RequestVoteResponse{}, nil)
			name := string(rpc.Command.(*raft.RequestVoteRequest).Addr)
			if !strings.HasSuffix(name, "("+id+")") || strings.Count(name, "(") != 1 {
				t.Errorf("server %s is known as %q", id, name)
			}
			names[name] = true
		}
	}
	if !names["localhost:7400 (1)"] || !names["localhost:7400 (3)"] {
		t.Errorf("%v", names)
	}
}

// zeros is an endless snapshot.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

func readAtMost(r io.Reader, n int64) (int64, error) {
	return io.Copy(io.Discard, io.LimitReader(r, n))
}
