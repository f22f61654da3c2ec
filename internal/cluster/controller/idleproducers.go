package controller

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// expireProducersEvery is the largest step by which one command may advance a group's replicated clock. With this interval, the
// clock of an idle group keeps up with real time.
const expireProducersEvery = fsm.MaxElapsedMs * time.Millisecond

func (c *Controller) producerLoop(ctx context.Context) {
	for watch.Pause(ctx, expireProducersEvery) {
		c.expireProducers(ctx)
	}
}

// expireProducers drops the idle producers of the groups that this node leads.
func (c *Controller) expireProducers(ctx context.Context) {
	for _, g := range c.node.Groups() {
		due := false
		if g.Leading.Get() != nil {
			g.Read(func(s *fsm.Group) { due = s.HasProducers() })
		}
		if !due {
			continue
		}
		ctx, cancel := c.withTimeout(ctx, submitTimeout)
		if _, err := c.requests.Submit(ctx, g.ID, fsm.KindExpireProducers, fsm.ExpireProducers{}); err != nil {
			c.log.Debug("cannot drop idle producers now", "group", g.ID, "error", err)
		}
		cancel()
	}
}
