package requests

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raftnode"
	"lockstep/proxy"
)

// The tests that run whole nodes see this much of the inside.

const (
	AccessAtOnce  = accessAtOnce
	ProducerBlock = producerBlock
)

var ErrClosing = errClosing

func (c *Requests) ExpireOffsets(ctx context.Context) error { return c.expireOffsets(ctx) }

// HoldProducerIDs does what a caller does that waits for a block of producer ids.
func (c *Requests) HoldProducerIDs() { c.producerIDs.lock <- struct{}{} }

// AnswerWhenVisible answers a batch that was committed at an offset.
func (c *Requests) AnswerWhenVisible(g *raftnode.Group, tp fsm.TP, base int64, done func(proxy.AppendResult)) {
	c.answerWhenVisible(g, tp, &fsm.Result{BaseOffset: base}, &pendingAppend{done: done, timer: time.NewTimer(time.Hour)})
}

// WatchStranded releases stranded batches of a group until the Requests are closed.
func (c *Requests) WatchStranded(g *raftnode.Group) { c.wg.Go(func() { c.watchStranded(c.ctx, g) }) }
