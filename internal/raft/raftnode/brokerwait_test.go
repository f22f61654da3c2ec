package raftnode

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
)

// A node that starts before its broker still finds out that its data_dir was set back in place.
func TestNodeWaitsForItsBrokerAtStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		broker, wait := new(keepingBroker), time.Hour
		broker.up.Set(true)
		c := newTestCluster(t, 1, func(cfg *Config) { cfg.Broker, cfg.Timing.BrokerWait = broker, wait })
		c.start(1)
		c.waitReady()
		restart := func() *Node {
			c.stop(1) // also while it waits
			broker.up.Set(false)
			c.start(1)
			return c.nodes[1]
		}
		takesPart := func(s *fsm.Group) bool { return len(s.Catalog.Nodes) == 1 }

		c.waitProblem(restart(), "broker.wait_at_start")
		n := restart()
		c.waitProblem(n, "broker.wait_at_start")
		broker.up.Set(true)
		c.waitState(n.Catalog(), "it takes part once the broker has answered", takesPart)

		broker.mu.Lock()
		broker.end = 7
		broker.mu.Unlock()
		n = restart()
		c.waitProblem(n, "broker.wait_at_start")
		broker.up.Set(true)
		c.waitProblem(n, "older than what this node's broker holds")
		if n.Catalog().Raft() != nil {
			t.Fatal("the node that was set back takes part")
		}

		wait = 50 * time.Millisecond
		n = restart()
		c.waitState(n.Catalog(), "it takes part beside a broken broker", takesPart)
		if why := n.Problem().Text; why != "" {
			t.Errorf("a problem is left: %s", why)
		}
	})
}

// wideBroker has more than the Raft log in the last of its many topics.
type wideBroker struct{ slowBroker }

func (wideBroker) Ahead(ctx context.Context, _ []*fsm.Group, _ bool) (string, error) {
	for range 100 {
		if !watch.Pause(ctx, brokerTimeout/10) {
			return "", ctx.Err()
		}
		stall.Progress(ctx)
	}
	return "the last topic is longer", nil
}

func TestManyTopicsDoNotEndTheCheckAtStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var broker LocalBroker
		c := newTestCluster(t, 1, func(cfg *Config) { cfg.Broker = broker })
		c.start(1)
		c.waitReady()
		c.stop(1)

		broker = wideBroker{}
		c.start(1)
		c.waitProblem(c.nodes[1], "the last topic is longer")
	})
}
