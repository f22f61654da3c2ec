package raftnode

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/testkit/simnet"
)

// The large entry takes 3 s on a link and 1.8 s on a disk, as 30 MiB do on cheap machines.
const (
	largeEntry     = 200_000
	slowLinkPiece  = 4000
	slowLinkPause  = 60 * time.Millisecond
	largeEntryTime = 1800 * time.Millisecond
)

type slowLinks struct{ simnet.Host }

func (h slowLinks) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := h.Host.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return slowLink{c}, nil
}

type slowLink struct{ net.Conn }

func (c slowLink) Write(b []byte) (written int, err error) {
	for piece := range slices.Chunk(b, slowLinkPiece) {
		if len(piece) == slowLinkPiece {
			<-time.After(slowLinkPause)
		}

		n, err := c.Conn.Write(piece)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

type slowForLargeEntries struct{ raft.LogStore }

func (s slowForLargeEntries) StoreLogs(entries []*raft.Log) error {
	if slices.ContainsFunc(entries, func(e *raft.Log) bool { return len(e.Data) >= largeEntry }) {
		<-time.After(largeEntryTime)
	}
	return s.LogStore.StoreLogs(entries)
}

func TestLargeEntryUnseatsNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		for id := range c.peers {
			n := New(c.config(id))
			n.UseNetwork(slowLinks{c.net.Host(id)})
			n.hooks.log = func(_ uint32, s raft.LogStore) raft.LogStore { return slowForLargeEntries{s} }
			if err := errors.Join(n.Init(), n.Open()); err != nil {
				t.Fatal(err)
			}
			c.nodes[id] = n
		}
		c.waitReady()
		<-time.After(time.Second)

		leader := c.leader(fsm.CatalogGroup)
		leading := leader.Catalog().Leading.Get()
		large := fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: strings.Repeat("a", largeEntry), Partitions: 1, Groups: 1})
		if _, err := leader.Submit(c.ctx(), fsm.CatalogGroup, large); err != nil || leader.Catalog().Leading.Get() != leading {
			t.Errorf("the leader has changed, or the entry has failed: %v", err)
		}
	})
}
