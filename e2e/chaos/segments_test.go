//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/e2e/harness"
)

// killInRefill wipes a broker. When that has loaded its first topic, the others are at any step, and the
// machine is killed. The next faults meet the rest of the refill.
func (x *chaos) killInRefill() error {
	ctx, cancel := context.WithTimeout(x.t.Context(), x.healLimit())
	defer cancel()

	n := x.mayLose()
	before := len(n.LogLines(harness.LoadedLine))
	x.loss.outdated = true
	x.c.WipeBrokerOf(ctx, n)

	err := harness.WaitUntil(ctx, 100*time.Millisecond, func(context.Context) error {
		if len(n.LogLines(harness.LoadedLine)) == before {
			return errors.New("it has loaded no segment files")
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("the broker of node %d: %w", n.ID, err)
	}

	x.c.KillNode(n.ID)
	x.c.RestartBrokerOf(n)
	n.StartProxy(x.t)
	return nil
}

// checkLoads requires that segment files were loaded, and that none are left over.
func (x *chaos) checkLoads(ctx context.Context) {
	loads := len(x.c.LogLines(harness.LoadedLine))
	x.t.Logf("brokers have loaded %d topics from segment files", loads)
	if loads == 0 {
		x.l.fatal("no broker has loaded segment files, although SEGMENTS is set")
	}

	ctx, cancel := context.WithTimeout(ctx, harness.SettleWithin)
	defer cancel()
	for _, n := range x.c.Serving() {
		if err := harness.WaitUntil(ctx, time.Second, n.Broker.NothingLeftOver); err != nil {
			x.t.Errorf("node %d: %v", n.ID, err)
		}
	}
}
