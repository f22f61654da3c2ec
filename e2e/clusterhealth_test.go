//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// waitHealthy returns when every node's own /status and the status command's
// exit code say healthy.
func (c *cluster) waitHealthy() {
	c.t.Helper()
	c.waitHealthyWithin(healthyWithin)
}

func (c *cluster) waitHealthyWithin(limit time.Duration) {
	c.t.Helper()
	waitFor(c.t, "a healthy cluster", limit, c.healthy)
}

// healthy returns an error unless every node and the status command say healthy.
func (c *cluster) healthy(ctx context.Context) error {
	for _, n := range c.nodes {
		if !n.running() {
			return fmt.Errorf("lockstep of node %d is not running", n.id)
		}
		s, err := n.status(ctx)
		if err != nil {
			return err
		}
		if !s.Healthy {
			b, _ := json.Marshal(s)
			return fmt.Errorf("node %d says the cluster is not healthy: %s", n.id, b)
		}
		// Believed only when the parts agree with the verdict.
		if err := s.complete(len(c.nodes)); err != nil {
			return fmt.Errorf("node %d says healthy, but %w", n.id, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, err := c.nodes[0].cli(ctx, "status", "-o", "json")
	return err
}

// complete returns an error when a status that calls itself healthy is not.
func (s *status) complete(nodes int) error {
	if len(s.Nodes) != nodes {
		return fmt.Errorf("it lists %d nodes", len(s.Nodes))
	}
	for _, n := range s.Nodes {
		if !n.Alive || n.Broker.State != "up" || n.Problem != "" {
			return fmt.Errorf("node %d: alive %t, broker %q, problem %q", n.ID, n.Alive, n.Broker.State, n.Problem)
		}
	}
	if len(s.Groups) == 0 {
		return errors.New("it lists no group")
	}
	for _, g := range s.Groups {
		if g.Leader <= 0 {
			return fmt.Errorf("Raft group %d has no leader", g.Group)
		}
	}
	return nil
}

// verify runs "lockstep verify" and fails the test unless the brokers' logs
// are identical.
func (c *cluster) verify() {
	c.t.Helper()
	c.verifyWithin(2 * time.Minute)
}

func (c *cluster) verifyWithin(limit time.Duration) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	begin := time.Now()
	out, err := c.nodes[0].cli(ctx, "verify", "-o", "json")
	if err != nil {
		c.t.Fatal(err)
	}
	var v struct {
		Identical bool `json:"identical"`
	}
	if err := json.Unmarshal([]byte(out), &v); err != nil {
		c.t.Fatalf("read output of lockstep verify: %v\n%s", err, lastBytes(out, 2000))
	}
	if !v.Identical {
		c.t.Fatalf("lockstep verify exits 0 and says the logs differ: %s", lastBytes(out, 2000))
	}
	c.t.Logf("lockstep verify: identical (%s)", time.Since(begin).Round(time.Millisecond))
}

// trusted fails the test when a node quarantines a partition or ever did.
func (c *cluster) trusted(ctx context.Context) {
	c.t.Helper()
	for _, n := range c.nodes {
		s, err := n.status(ctx)
		if err != nil {
			c.t.Fatal(err)
		}
		for _, g := range s.Groups {
			for _, m := range g.Members {
				if m.Quarantined != nil {
					c.t.Errorf("node %d quarantines partitions of group %d: %v", m.Node, g.Group, m.Quarantined)
				}
			}
		}
	}
	if lines := c.logLines("partition quarantined"); len(lines) > 0 {
		c.t.Errorf("%d partitions were quarantined, first: %s", len(lines), lines[0])
	}
}
