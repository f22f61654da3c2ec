//go:build e2e

package releases

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestClientsThroughAnUpgrade migrates a broker with the previous release, upgrades one node after the other, and then kills each node in turn.
// The same client processes run from the plain broker to the end, and their producers and consumers are never created again.
func TestClientsThroughAnUpgrade(t *testing.T) {
	programs := install(t, releasesNamed("librdkafka-2.3.0 librdkafka-2.6.1 librdkafka-2.16.0 Java-3.6.1 Java-4.3.1 franz-go-1.22.5"))
	old := harness.PreviousReleaseBinary(t)
	if !inOwnNetwork(t) {
		return
	}

	c, f := migrateFleet(t, old, programs, 100*time.Millisecond)
	for _, n := range c.Nodes {
		n.StopProxy(t)
		n.Bin = harness.LockstepBinary(t)
		n.StartProxy(t)
		c.settle()
		f.wantAllToContinue(fmt.Sprint("after the upgrade of node ", n.ID))
	}
	harness.WaitFor(t, "a higher feature level", time.Minute, func(ctx context.Context) error {
		status, err := c.Node(1).Status(ctx)
		if err == nil && status.FeatureLevel <= harness.PreviousReleaseLevel {
			err = fmt.Errorf("it is %d", status.FeatureLevel)
		}
		return err
	})
	f.wantAllToContinue("after the upgrade")

	for _, n := range c.Nodes {
		c.kill(n.ID)
		f.wantAllToContinue(fmt.Sprintf("while node %d is down", n.ID))
		c.start(n.ID)
	}
	f.wantAllToContinue("after the last node has returned")
	f.wantNoLoss(f.finish())
	c.Verify()
}
