package raftnode

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
)

// writeCounter counts a log's writes. A follower makes one for each request.
type writeCounter struct {
	raft.LogStore
	writes *atomic.Int64
}

func (l writeCounter) StoreLogs(ls []*raft.Log) error {
	l.writes.Add(1)
	return l.LogStore.StoreLogs(ls)
}

// This relies on hashicorp/raft counting the entries that the transport adds to a request.
func TestSmallEntriesCatchUpInFewRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		leader := c.leader(fsm.CatalogGroup)
		away := leader.cfg.NodeID%3 + 1
		before := leader.Catalog().Log().Applied().Get()
		c.waitState(c.nodes[away].Catalog(), "the node follows", func(s *fsm.Group) bool { return s.Index >= before })
		c.stop(away)

		for i := range 400 {
			c.createTopic(leader, fmt.Sprint("topic-", i))
		}
		last := c.createTopic(leader, "last")

		var writes atomic.Int64
		c.startHooked(away, testHooks{log: func(_ uint32, s raft.LogStore) raft.LogStore { return writeCounter{s, &writes} }})
		c.waitState(c.nodes[away].Catalog(), "the node catches up", hasTopic(last, "last"))
		if n := writes.Load(); n > 10 {
			t.Errorf("400 entries took %d requests", n)
		}

		log := c.nodes[away].Catalog().Log()
		for _, index := range []uint64{before, log.Applied().Get()} { // on disk, and in the cache
			whole, err := log.Entry(index)
			part := make([]byte, 10)
			if err != nil || !log.EntryPart(index, 3, part) || !bytes.Equal(part, whole[3:13]) {
				t.Errorf("a part of entry %d is %q: %v", index, part, err)
			}
		}
	})
}
