package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/filter"
)

// groupTransport is what the hook testHooks.trans wraps.
type groupTransport = filter.Transport

// slowRaft delays all requests to Raft's main loop except heartbeats, as a lost packet on one
// of several connections does.
type slowRaft struct {
	*groupTransport
	delay func() time.Duration
	out   chan raft.RPC
}

func newSlowRaft(t *testing.T, inner raftTransport, delay func() time.Duration) raftTransport {
	s := &slowRaft{groupTransport: inner.(*groupTransport), delay: delay, out: make(chan raft.RPC)}
	go func() {
		for {
			select {
			case rpc := <-s.groupTransport.Consumer():
				go s.pass(t, rpc)
			case <-t.Context().Done():
				return
			}
		}
	}()
	return s
}

func (s *slowRaft) pass(t *testing.T, rpc raft.RPC) {
	if a, ok := rpc.Command.(*raft.AppendEntriesRequest); !ok || a.PrevLogEntry != 0 || len(a.Entries) > 0 {
		select {
		case <-time.After(s.delay()):
		case <-t.Context().Done():
		}
	}
	select {
	case s.out <- rpc:
	case <-t.Context().Done():
	}
}

func (s *slowRaft) Consumer() <-chan raft.RPC { return s.out }

// A leader learns of its successor from a heartbeat, and gets a record at that moment. If it
// reports that the record is in the log, all nodes must have it.
func TestLeaderDeposedByAHeartbeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var late atomic.Int32 // the node whose requests are late
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.Timing.CommitTimeout, cfg.Timing.LeaseTimeout = 50*time.Millisecond, 400*time.Millisecond
		})
		for id := range c.peers {
			c.startHooked(id, testHooks{trans: func(group uint32, inner raftTransport) raftTransport {
				return newSlowRaft(t, inner, func() time.Duration {
					if group == 1 && id == late.Load() {
						return 400 * time.Millisecond
					}
					return 0
				})
			}})
		}
		c.waitReady()
		c.openLoad()
		for try := range 80 { // about one in twenty hits the moment
			a := c.leader(1)
			id := a.cfg.NodeID
			g, b, third := a.Group(1), c.nodes[id%3+1], c.nodes[(id+1)%3+1]
			r := g.Raft()
			term := r.CurrentTerm()
			late.Store(id)
			if err := third.standForElection(b); err != nil {
				t.Fatal(err)
			}
			// Propose when the term has risen and the old leader still counts as leading, if that
			// happens.
			for end := time.Now().Add(testWait); r.CurrentTerm() == term && g.Leading.Get() != nil && time.Now().Before(end); {
				<-time.After(100 * time.Microsecond)
			}
			type outcome struct {
				result fsm.Result
				err    error
			}
			told := make(chan outcome, 1)
			g.Propose(fsm.AppendCommand(loadTP, loadBatch(100+try)), func(r fsm.Result, err error) { told <- outcome{r, err} })
			o := <-told
			late.Store(0)
			c.waitReady()
			c.eventually("the same records everywhere", func() (bool, string) {
				ends := c.loadEnds()
				said := fmt.Sprintf("try %d: leader %d was deposed, and said verdict %d at offset %d, %v; the log ends at %v", try, id, o.result.Verdict, o.result.BaseOffset, o.err, ends)
				return ends[0] == ends[2] && (o.err != nil || o.result.Verdict != fsm.Appended || ends[0] > o.result.BaseOffset), said
			})
		}
	})
}

// loadEnd returns the log end offset of the load's partition, -1 if the node does not have it.
func (n *Node) loadEnd() int64 {
	end := int64(-1)
	n.Group(1).Read(func(s *fsm.Group) {
		if p := s.Partitions[loadTP]; p != nil {
			end = p.NextOffset
		}
	})
	return end
}

// loadEnds returns loadEnd of all nodes, sorted.
func (c *testCluster) loadEnds() []int64 {
	var ends []int64
	for _, n := range c.nodes {
		ends = append(ends, n.loadEnd())
	}
	slices.Sort(ends)
	return ends
}

// standForElection makes another node a candidate in group 1 at once, without the knowledge of its leader.
func (*Node) standForElection(b *Node) error {
	ctx, cancel := context.WithTimeout(b.life.ctx, testWait)
	defer cancel()
	if i := b.Group(1).running.Load(); i == nil || !i.trans.Campaign(ctx, i.raft.CurrentTerm()) {
		return errors.New("Raft does not run on that node")
	}
	return nil
}
