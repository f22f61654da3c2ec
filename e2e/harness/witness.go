//go:build e2e

package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

const (
	// witnessID is the node that ClusterOpts.Witness makes a witness.
	witnessID = 3
	// requestEvery is the pause before a refused admin request is repeated. Each try is a process.
	requestEvery = 500 * time.Millisecond
)

// Serving returns the nodes that have a broker. Clients know no others.
func (c *Cluster) Serving() []*Node { return WithBrokers(c.Nodes) }

// WithBrokers returns the nodes without the witness.
func WithBrokers(nodes []*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return n.Witness })
}

// Processes returns the proxy and, if the node has one, the broker, as far as they were ever started.
func (n *Node) Processes() []*Process {
	all := []*Process{n.Proc}
	if !n.Witness {
		all = append(all, n.Broker.Proc)
	}
	return slices.DeleteFunc(all, func(p *Process) bool { return p == nil })
}

// Flushing adds to settings that the node flushes its broker's files, if it has a broker.
func (n *Node) Flushing(settings ...string) []string {
	if n.Witness {
		return settings
	}
	return append(settings, "broker.log_dirs="+n.Broker.DataDir())
}

// TakeAway is KillNode for every kind of broker: one that is not Kafka is stopped after the
// proxy's kill, because it may forget its producers otherwise.
func (c *Cluster) TakeAway(n *Node) {
	c.T.Helper()
	if n.Witness || n.Broker.other == "" {
		c.KillNode(n.ID)
		return
	}
	if err := n.Proc.Kill9(); err != nil {
		c.T.Fatal(err)
	}
	n.Broker.Stop(c.T)
}

// Lose kills a node with its broker, and empties their disks.
func (c *Cluster) Lose(n *Node) {
	c.T.Helper()
	c.KillNode(n.ID)
	// The directory stays: it may be a disk of its own.
	files, err := os.ReadDir(n.DataDir())
	for _, f := range files {
		err = errors.Join(err, os.RemoveAll(filepath.Join(n.DataDir(), f.Name())))
	}
	if !n.Witness {
		ctx, cancel := context.WithTimeout(c.T.Context(), BrokerReady)
		defer cancel()
		err = errors.Join(err, os.RemoveAll(n.Broker.DataDir()), n.Broker.Format(ctx))
	}
	if err != nil {
		c.T.Fatal(err)
	}
}

// Replace requests the replacement of a node that was lost, until it is accepted, and starts the new one.
func (c *Cluster) Replace(ctx context.Context, lost *Node) error {
	c.T.Helper()
	via := c.Others(lost.ID)[0]
	err := WaitUntil(ctx, requestEvery, func(ctx context.Context) error {
		_, err := via.CLI(ctx, "members", "replace", strconv.Itoa(lost.ID))
		return err
	})
	if err != nil {
		return fmt.Errorf("replace node %d: %w", lost.ID, err)
	}
	if !slices.Contains(lost.Settings, "raft.join=true") {
		lost.Settings = append(lost.Settings, "raft.join=true")
	}
	c.RestartNode(lost.ID)
	return nil
}
