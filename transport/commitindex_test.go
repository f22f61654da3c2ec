package transport

import (
	"bufio"
	"testing"

	"github.com/hashicorp/raft"
)

// unproven has no entry after index 9, and yet says that index 11 is committed.
func unproven() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 9, PrevLogTerm: 2, LeaderCommitIndex: 11}
}

func TestSenderLimitsTheCommitIndex(t *testing.T) {
	a := newNode(t, helloOf(1), admitAll)
	addr, conns := fakePeer(t, a.cfg.Network, helloOf(2))
	a.SetPeer(2, addr)
	g := openGroup(t, a)
	go func() { _ = g.AppendEntries("2", "", unproven(), new(raft.AppendEntriesResponse)) }()

	req, err := readRaftRequest(bufio.NewReader(within(t, conns, "the stream")))
	if err != nil {
		t.Fatal(err)
	}
	if commit := req.(*raft.AppendEntriesRequest).LeaderCommitIndex; commit != 9 {
		t.Errorf("the commit index on the wire is %d, want 9", commit)
	}
}

func TestReceiverLimitsTheCommitIndex(t *testing.T) {
	a, b := pair(t)
	serveAll(t, a, b)
	g := openGroup(t, b)

	var head raftEncoder
	if err := head.request(unproven()); err != nil {
		t.Fatal(err)
	}
	mustWrite(t, dialAs(t, b, helloOf(1), kindRaft, 0), head)

	rpc := within(t, g.Consumer(), "the request")
	if commit := rpc.Command.(*raft.AppendEntriesRequest).LeaderCommitIndex; commit != 9 {
		t.Errorf("Raft gets the commit index %d, want 9", commit)
	}
}
