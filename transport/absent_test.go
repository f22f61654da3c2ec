package transport

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestWaitForAnAbsentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var as absences
		waits := func(closed <-chan struct{}) time.Duration {
			start := time.Now()
			as.awaitReturn(2, closed)
			return time.Since(start)
		}
		for range absentAfter {
			if waits(nil) > 0 {
				t.Fatal("the first failures are slow")
			}
			as.noteDial(2, errors.New("refused"))
		}
		closed := make(chan struct{})
		close(closed)
		if waits(nil) != absentWait || waits(closed) > 0 {
			t.Error("the wait has no limit")
		}
		time.AfterFunc(time.Second, func() { as.noteDial(2, nil) })
		if waits(nil) != time.Second || waits(nil) > 0 {
			t.Error("the wait outlasts the absence")
		}
	})
}

// Raft counts one failure while many heartbeats fail, and hears of it when one gets through.
func TestEntriesForAnAbsentNodeFailSlowly(t *testing.T) {
	a, b := pair(t)
	serveAll(t, a, b)
	from, err := a.RaftTransport(0, a.log)
	if err != nil {
		t.Fatal(err)
	}
	send := func(commit uint64) error {
		return from.AppendEntries("2", "", &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ID: []byte("1")}, Term: 1, PrevLogEntry: commit, LeaderCommitIndex: commit},
			new(raft.AppendEntriesResponse))
	}
	failingHeartbeats := func(n int) {
		for range n {
			if send(0) == nil {
				t.Fatal("a heartbeat reached a group that is not open")
			}
		}
	}
	failingHeartbeats(absentAfter)
	failed := make(chan error, 1)
	go func() { failed <- send(1) }()
	failingHeartbeats(50)
	if len(failed) > 0 {
		t.Fatal("the request failed at once")
	}
	to, err := b.RaftTransport(0, b.log)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for {
			select {
			case rpc := <-to.Consumer():
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	if err := send(0); err != nil {
		t.Fatal(err)
	}
	_ = within(t, failed, "the end of the wait")
}
