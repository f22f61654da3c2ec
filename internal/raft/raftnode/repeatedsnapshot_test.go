package raftnode

import (
	"bytes"
	"io"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/transport"
)

// sentSnapshots remembers the last snapshot that a group's leader sent.
type sentSnapshots struct {
	*groupTransport
	mu   *sync.Mutex
	last *sentSnapshot // guarded by mu
}

type sentSnapshot struct {
	id   raft.ServerID
	to   raft.ServerAddress
	args raft.InstallSnapshotRequest
	data []byte
}

func (s sentSnapshots) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	raw, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	s.mu.Lock()
	*s.last = sentSnapshot{id, to, *args, raw}
	s.mu.Unlock()
	return s.groupTransport.InstallSnapshot(id, to, args, resp, bytes.NewReader(raw))
}

// A leader sends a snapshot again because it missed the response. A follower that applied later
// entries keeps them.
func TestSnapshotSentTwice(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{StoreWAL, StoreBoltDB} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { testSnapshotTwice(t, kind) })
		})
	}
}

func testSnapshotTwice(t *testing.T, kind string) {
	c := newTestCluster(t, 3, smallLogs(kind))
	var mu sync.Mutex
	var last sentSnapshot
	for id := range c.peers {
		c.startHooked(id, testHooks{trans: func(group uint32, inner raftTransport) raftTransport {
			if group == 1 {
				return sentSnapshots{inner.(*groupTransport), &mu, &last}
			}
			return inner
		}})
	}
	c.waitReady()
	c.openLoad()
	behind := c.leader(1).cfg.NodeID%3 + 1
	c.stop(behind)
	rest := slices.Collect(maps.Keys(c.nodes))
	defer c.moveCheckpoints(rest...)()
	c.load(1<<20, 8<<10)
	c.eventually("the leaders' logs are trimmed", func() (bool, string) {
		for _, id := range rest {
			if c.nodes[id].Group(1).LogStatus().FirstIndex < 50 {
				return false, "not yet"
			}
		}
		return true, ""
	})
	c.start(behind)
	has := func(what string) (end int64) {
		end = c.loadEnds()[2]
		c.waitState(c.nodes[behind].Group(1), what, func(s *fsm.Group) bool { return s.Partitions[loadTP] != nil && s.Partitions[loadTP].NextOffset == end })
		return end
	}
	has("the snapshot arrives")
	c.load(64<<10, 8<<10)
	end := has("what comes after it")
	mu.Lock()
	s := last
	mu.Unlock()
	if s.data == nil || transport.NodeOf(s.id) != behind {
		t.Fatalf("no snapshot was sent to node %d", behind)
	}
	leader := c.leader(1)
	s.args.Term = leader.Group(1).Raft().CurrentTerm()
	var resp raft.InstallSnapshotResponse
	if err := leader.Group(1).running.Load().trans.InstallSnapshot(s.id, s.to, &s.args, &resp, bytes.NewReader(s.data)); err != nil || !resp.Success {
		t.Fatalf("%+v, %v", resp, err)
	}
	g := c.nodes[behind].Group(1)
	if _, kept := g.running.Load().stores.disk.sizes.Span(); kept <= s.args.LastLogIndex {
		t.Errorf("the log ends at entry %d, and has lost what came after the snapshot at %d", kept, s.args.LastLogIndex)
	}
	g.Read(func(s *fsm.Group) {
		if got := s.Partitions[loadTP].NextOffset; got != end {
			t.Errorf("the state went back from offset %d to %d", end, got)
		}
	})
	c.load(64<<10, 8<<10)
	has("the node goes on")
}
