//go:build e2e

package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// WaitHealthy returns when every node's own /status and the status command's
// exit code say healthy.
func (c *Cluster) WaitHealthy() {
	c.T.Helper()
	c.WaitHealthyWithin(HealthyWithin)
}

func (c *Cluster) WaitHealthyWithin(limit time.Duration) {
	c.T.Helper()
	WaitFor(c.T, "a healthy cluster", limit, c.healthy)
}

// healthy returns an error unless every node and the status command say healthy.
func (c *Cluster) healthy(ctx context.Context) error {
	for _, n := range c.Nodes {
		if !n.Running() {
			return fmt.Errorf("lockstep of node %d is not running", n.ID)
		}
		s, err := n.Status(ctx)
		if err != nil {
			return err
		}
		if !s.Healthy {
			b, _ := json.Marshal(s)
			return fmt.Errorf("node %d says the cluster is not healthy: %s", n.ID, b)
		}
		// Believed only when the parts agree with the verdict.
		if err := s.Complete(len(c.Nodes)); err != nil {
			return fmt.Errorf("node %d says healthy, but %w", n.ID, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, err := c.Nodes[0].CLI(ctx, "status", "-o", "json")
	return err
}

// Complete returns an error when a status that calls itself healthy is not.
func (s *Status) Complete(nodes int) error {
	if len(s.Nodes) != nodes {
		return fmt.Errorf("it lists %d nodes", len(s.Nodes))
	}
	for _, n := range s.Nodes {
		if !n.Alive || n.Broker.State != "up" && n.Broker.State != "witness" || n.Problem != "" {
			return fmt.Errorf("node %d: alive %t, broker %q, problem %q", n.ID, n.Alive, n.Broker.State, n.Problem)
		}
	}
	if s.PartitionsNotReady > 0 {
		return fmt.Errorf("%d partitions are being created", s.PartitionsNotReady)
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

// Verify runs "lockstep verify" and fails the test unless the brokers' logs
// are identical.
func (c *Cluster) Verify() {
	c.T.Helper()
	c.VerifyWithin(2 * time.Minute)
}

func (c *Cluster) VerifyWithin(limit time.Duration) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), limit)
	defer cancel()
	begin := time.Now()
	out, err := c.Nodes[0].CLI(ctx, "verify", "-o", "json")
	if err != nil {
		c.T.Fatal(err)
	}
	var v struct {
		Identical bool `json:"identical"`
		Passed    bool `json:"passed"` // the earliest releases, which tests of stored data run, do not say it
	}
	if err := json.Unmarshal([]byte(out), &v); err != nil {
		c.T.Fatalf("read output of lockstep verify: %v\n%s", err, LastBytes(out, 2000))
	}
	if !v.Identical && !v.Passed {
		c.T.Fatalf("lockstep verify exits 0 and says the logs differ: %s", LastBytes(out, 2000))
	}
	c.T.Logf("lockstep verify: identical (%s)", time.Since(begin).Round(time.Millisecond))
}

// Trusted fails the test when a node quarantines a partition or ever did.
func (c *Cluster) Trusted(ctx context.Context) {
	c.T.Helper()
	for _, n := range c.Nodes {
		s, err := n.Status(ctx)
		if err != nil {
			c.T.Fatal(err)
		}
		for _, g := range s.Groups {
			for _, m := range g.Members {
				if m.Quarantined != nil {
					c.T.Errorf("node %d quarantines partitions of group %d: %v", m.Node, g.Group, m.Quarantined)
				}
			}
		}
	}
	if lines := c.LogLines("partition quarantined"); len(lines) > 0 {
		c.T.Errorf("%d partitions were quarantined, first: %s", len(lines), lines[0])
	}
}
