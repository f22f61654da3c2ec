//go:build e2e

package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// NewClusterWith is NewCluster with options.
func NewClusterWith(t *testing.T, o ClusterOpts) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Dir: o.Dir}
	if c.Dir == "" {
		c.Dir = RunDir(t)
	}
	if o.Via == nil {
		o.Via = (*Broker).Addr
	}
	groups, logStore := EnvInt(t, "E2E_GROUPS", 3), EnvOr("E2E_LOG_STORE", "wal")
	if o.Groups > 0 {
		groups = o.Groups
	}
	if o.Other == "" && !o.Embedded {
		o.Other = os.Getenv("E2E_BROKER")
	}
	bin := cmp.Or(o.Program, &Built).Get(t)
	begin := time.Now()
	begins := 3
	if o.Begin > 0 {
		begins = o.Begin
	}
	c.addNodes(t, o, bin, begins)
	if !o.shared {
		t.Cleanup(func() {
			if err := c.kill(); err != nil {
				t.Error(err)
			}
			if !o.MayDiverge {
				c.wantNoDivergence(t)
			}
		})
	}
	for _, n := range c.Nodes {
		if o.Settings != nil {
			n.Settings = o.Settings(n)
		}
		if o.Prepare != nil {
			o.Prepare(t, n)
		}
		if o.Segments {
			n.AllowSegments(t)
		}
	}
	c.Nodes, c.Spare = c.Nodes[:begins:begins], c.Nodes[begins:]
	c.StartBrokers()
	if o.Seed != nil {
		o.Seed(c)
	}
	c.startNodes(t, o, groups, logStore)
	if o.NoWait {
		return c
	}

	c.WaitHealthy()
	t.Logf("%d brokers and %d proxies healthy after %s (raft.groups %d, log store %s)",
		len(c.Serving()), begins, time.Since(begin).Round(100*time.Millisecond), groups, logStore)
	return c
}

// wantNoDivergence fails the test if any node has logged that states differ, also if they were repaired since.
func (c *Cluster) wantNoDivergence(t *testing.T) {
	for _, n := range slices.Concat(c.Nodes, c.Spare) {
		if lines := n.LogLines("the replicated state has diverged"); len(lines) > 0 {
			t.Errorf("node %d reports a divergence: %s", n.ID, lines[0])
		}
	}
}

// addNodes adds the first nodes and the spare ones, each with its broker, and starts none.
func (c *Cluster) addNodes(t *testing.T, o ClusterOpts, bin string, begins int) {
	t.Helper()
	for i, brokerID := range []int{11, 27, 305, 4, 52}[:begins+o.Spare] {
		dir := filepath.Join(c.Dir, fmt.Sprintf("kafka%d", i+1))
		var b *Broker
		witness := o.Witness && i+1 == witnessID
		switch {
		case witness:
		case o.Embedded:
			b = otherBroker(t, dir, brokerID, embeddedCommand(t, bin, o.Weak))
		case o.Other != "":
			b = otherBroker(t, dir, i+1, o.Other)
			b.at = strings.ReplaceAll(os.Getenv("E2E_BROKER_AT"), "{id}", strconv.Itoa(i+1))
		default:
			b = brokerOfCluster(t, dir, brokerID)
		}
		c.Nodes = append(c.Nodes, &Node{
			ID: i + 1, Bin: bin, Dir: filepath.Join(c.Dir, fmt.Sprintf("node%d", i+1)),
			Broker: b, Witness: witness,
			KafkaPort: FreePort(t), RaftPort: FreePort(t), AdminPort: FreePort(t),
		})
	}
}

// startNodes writes each node's settings and starts it.
func (c *Cluster) startNodes(t *testing.T, o ClusterOpts, groups int, logStore string) {
	t.Helper()
	for _, n := range c.Nodes {
		if !n.Witness {
			n.Upstream = o.Via(n.Broker)
		}
		if o.PeerAddr != nil {
			n.peerAddr = func(to *Node) string { return o.PeerAddr(n, to) }
		}
		if err := n.WriteConfig(c.Nodes, filepath.Base(c.Dir), groups, logStore); err != nil {
			t.Fatal(err)
		}
		n.StartProxy(t)
	}
}

// StartBrokers formats and starts the brokers at the same time.
func (c *Cluster) StartBrokers() {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), BrokerReady)
	defer cancel()
	nodes := c.Serving()
	results := make(chan error, len(nodes))
	for _, n := range nodes {
		go func() {
			if err := n.Broker.Format(ctx); err != nil {
				results <- err
				return
			}
			results <- n.Broker.Start(ctx)
		}()
	}
	var err error
	for range nodes {
		err = errors.Join(err, <-results)
	}
	if err != nil {
		c.T.Fatal(err)
	}
}
