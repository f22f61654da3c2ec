package requests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/apply"
	"lockstep/internal/raftnode"
	"lockstep/internal/testkit/failpoint"
	"lockstep/internal/testkit/mutant"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// pendingAppend is one batch between its proposal and its answer.
type pendingAppend struct {
	done       func(proxy.AppendResult)
	stageStart time.Time // start of the present stage
	timer      *time.Timer
	answered   atomic.Bool
	withdraw   atomic.Pointer[func()] // withdraws the proposal; nil before it was made
}

// expired answers at the deadline. It also withdraws the proposal if it is not on its way into
// the log yet, because the caller no longer accounts for its memory.
func (a *pendingAppend) expired() {
	a.fail(kerr.RequestTimedOut.Code, "not committed and visible in time; it may still be")
	if withdraw := a.withdraw.Load(); withdraw != nil {
		(*withdraw)()
	}
}

func (a *pendingAppend) answer(r proxy.AppendResult) {
	if a.answered.CompareAndSwap(false, true) {
		a.timer.Stop()
		a.done(r)
	}
}

func (a *pendingAppend) fail(code int16, message string) {
	a.answer(proxy.AppendResult{Code: code, Message: message, BaseOffset: -1, LogStartOffset: -1})
}

// Append implements proxy.Producer. It proposes the batch, waits until it is committed, then
// until this node's broker has it. A batch is acknowledged when both are true. A node that lost
// leadership may still acknowledge it.
//
// If the outcome stays unknown, an idempotent producer gets NOT_LEADER_OR_FOLLOWER, because the
// next leader recognises its batch by producer id and sequence. Other producers get
// REQUEST_TIMED_OUT. Both errors are retriable.
func (c *Requests) Append(topic *proxy.Topic, partition int32, batch []byte, deadline time.Time, done func(proxy.AppendResult)) {
	a := &pendingAppend{done: done, stageStart: time.Now()}
	armed := make(chan struct{}) // the timer may fire before a.timer is set
	a.timer = time.AfterFunc(time.Until(deadline), func() {
		<-armed
		if mutant.On(mutant.TimeoutIsFailure) {
			a.fail(kerr.InvalidRecord.Code, "")
			return
		}
		a.expired()
	})
	close(armed)
	g := c.view.GroupOf(topic.ID, partition)
	// In another goroutine: the caller may hold a lock that done needs.
	switch {
	case g == nil:
		go a.fail(kerr.UnknownTopicOrPartition.Code, "")
		return
	case len(batch) > c.cfg.MaxBatchBytes:
		go a.fail(kerr.MessageTooLarge.Code, fmt.Sprintf("a batch of %d bytes is larger than raft.max_entry_bytes, %d", len(batch), c.cfg.MaxBatchBytes))
		return
	}
	tp := fsm.TP{Topic: topic.ID, Partition: partition}
	if mutant.On(mutant.AckBeforeCommit) {
		c.ackUncommitted(g, tp, batch, a)
	}
	withdraw := g.ProposeBatch(tp, batch, outcomeTimeout(batch, deadline), func(r fsm.Result, err error) {
		switch {
		case errors.Is(err, raftnode.ErrNotLeader), errors.Is(err, raftnode.ErrStopped):
			a.fail(kerr.NotLeaderForPartition.Code, "")
		case err != nil && mutant.On(mutant.TimeoutIsFailure):
			a.fail(kerr.InvalidRecord.Code, "")
		case err != nil && idempotent(batch):
			a.fail(kerr.NotLeaderForPartition.Code, "leadership was lost while the batch was in flight")
		case err != nil:
			a.fail(kerr.RequestTimedOut.Code, "leadership was lost while the batch was in flight; it may be committed")
		case r.Verdict == fsm.Rejected:
			a.fail(r.Code, r.Message)
		default:
			failpoint.Hit(failpoint.ResultAfter)
			a.stageStart = observeSince(c.stages.commit, a.stageStart)
			c.answerWhenVisible(g, tp, &r, a)
		}
	})
	a.withdraw.Store(&withdraw)
	if !time.Now().Before(deadline) {
		go a.expired() // the timer may have fired before withdraw was set
	}
}

// idempotentTimeout is how long an idempotent batch waits for its outcome on a node that lost
// leadership. The next leader recognises the batch, and this node may be cut off for long.
const idempotentTimeout = 2 * time.Second

func idempotent(batch []byte) bool { return kafkawire.Batch(batch).ProducerID() >= 0 }

// outcomeTimeout is how long a batch waits for its outcome after leadership is lost. A plain
// batch waits until the deadline, because a retry may duplicate it.
func outcomeTimeout(batch []byte, deadline time.Time) time.Duration {
	if left := time.Until(deadline); !idempotent(batch) || left < idempotentTimeout {
		return left
	}
	return idempotentTimeout
}

// answerWhenVisible answers when this node's broker has the committed batch.
func (c *Requests) answerWhenVisible(g *raftnode.Group, tp fsm.TP, r *fsm.Result, a *pendingAppend) {
	c.brokerWaiters.add(g.ID, a)
	base := r.BaseOffset
	c.applier.WhenBatchVisible(tp, r.EndOffset(), r.At, func(err error) {
		c.brokerWaiters.remove(g.ID, a)
		var cut *apply.CutError
		if errors.As(err, &cut) && cut.Offset == base && cut.Code != 0 {
			a.fail(refusalCode(cut.Code), "every broker refuses the batch: "+cut.Message)
			return
		}
		if err != nil {
			a.fail(kerr.NotLeaderForPartition.Code, err.Error())
			return
		}
		observeSince(c.stages.visible, a.stageStart)
		a.answer(proxy.AppendResult{BaseOffset: base, LogStartOffset: -1})
	})
	if g.Leading.Get() == nil {
		c.releaseStranded(g)
	}
}

// refusalCode is the error that a producer gets for a batch that every broker refuses. It is
// the broker's code, except for CORRUPT_MESSAGE: clients take that for a transmission error and
// would send the batch again.
func refusalCode(code int16) int16 {
	if code == kerr.CorruptMessage.Code {
		return kerr.InvalidRecord.Code
	}
	return code
}

// releaseStranded answers clients whose batches are committed, but which this node cannot
// acknowledge: it no longer leads, and its broker is down. The next leader recognises their
// batches by producer id and sequence.
func (c *Requests) releaseStranded(g *raftnode.Group) {
	if c.cfg.Broker().Up {
		return // it will have the batches in a moment
	}
	for _, a := range c.brokerWaiters.take(g.ID) {
		a.fail(kerr.NotLeaderForPartition.Code, "committed, but this node's broker is unreachable and another node leads now")
	}
}

// watchStranded calls releaseStranded when this node no longer leads a group, and at every change of
// its broker from then on.
func (c *Requests) watchStranded(ctx context.Context, g *raftnode.Group) {
	for {
		leading, leadershipChanged := g.Leading.Changed()
		brokerChanged := c.cfg.BrokerChanged()
		if leading == nil {
			c.releaseStranded(g)
		}
		select {
		case <-leadershipChanged:
		case <-brokerChanged:
		case <-ctx.Done():
			return
		}
	}
}

// brokerWaiters holds the batches that wait for the local broker, by group.
type brokerWaiters struct {
	mu      sync.Mutex
	waiting map[uint32]map[*pendingAppend]struct{}
}

func (v *brokerWaiters) add(group uint32, a *pendingAppend) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.waiting[group] == nil {
		v.waiting[group] = make(map[*pendingAppend]struct{})
	}
	v.waiting[group][a] = struct{}{}
}

func (v *brokerWaiters) remove(group uint32, a *pendingAppend) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.waiting[group], a)
}

// take removes and returns the waiting batches of a group.
func (v *brokerWaiters) take(group uint32) []*pendingAppend {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := slices.Collect(maps.Keys(v.waiting[group]))
	delete(v.waiting, group)
	return out
}
