//go:build e2e

package harness

import (
	"context"
	"os"
	"time"
)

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
