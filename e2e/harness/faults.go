//go:build e2e

package harness

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"
)

// CutLog returns an error unless the node's Raft log was ever trimmed: Raft says
// where it begins, each time, at log level debug.
func (n *Node) CutLog(context.Context) error {
	for _, line := range n.LogLines("compacting logs") {
		if !strings.Contains(line, "from=1 ") {
			return nil
		}
	}
	return fmt.Errorf("it still begins at 1")
}

// SettleWithin bounds the wait for acknowledgements on every partition after a
// fault that leaves a majority, and after everything runs again.
const SettleWithin = 30 * time.Second

// RestartBrokerOf starts a broker that was killed and waits until it serves.
func (c *Cluster) RestartBrokerOf(n *Node) {
	c.T.Helper()
	n.Broker.Restart(c.T)
}

// WipeBrokerOf kills a node's broker, and starts it again with nothing.
func (c *Cluster) WipeBrokerOf(ctx context.Context, n *Node) {
	c.T.Helper()
	n.Broker.Kill9(c.T)
	if err := os.RemoveAll(n.Broker.DataDir()); err != nil {
		c.T.Fatal(err)
	}
	if err := n.Broker.Format(ctx); err != nil {
		c.T.Fatal(err)
	}
	c.RestartBrokerOf(n)
}
