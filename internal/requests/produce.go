package requests

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/apply"
	"lockstep/internal/raftnode"
	"lockstep/internal/testkit/failpoint"
	"lockstep/internal/testkit/mutant"
	"lockstep/internal/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// pendingAppend is one batch between its proposal and its answer.
type pendingAppend struct {
	done       func(proxy.AppendResult)
	stageStart time.Time // start of the present stage
	timer      *time.Timer
	idempotent bool // the next leader recognises the batch if it is sent again
	answered   atomic.Bool
	withdraw   atomic.Pointer[func()] // withdraws the proposal; nil before it was made
}

// expired answers at the deadline. It also withdraws the proposal if it is not on its way into
// the log yet, because the caller no longer accounts for its memory.
func (a *pendingAppend) expired() {
	a.unknown("not committed and visible in time; it may still be")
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

func (a *pendingAppend) acknowledge(base int64) {
	a.answer(proxy.AppendResult{BaseOffset: base, LogStartOffset: -1})
}

// unknown answers for a batch that is or may be in the log. REQUEST_TIMED_OUT is the only error
// for that: after any other, clients and their users may take the batch for not written.
func (a *pendingAppend) unknown(message string) { a.fail(kerr.RequestTimedOut.Code, message) }

func (a *pendingAppend) fail(code int16, message string) {
	a.answer(proxy.AppendResult{Code: code, Message: message, BaseOffset: -1, LogStartOffset: -1})
}

// Append implements proxy.Producer. It proposes the batch, waits until it is committed, then
// until this node's broker has it. A batch is acknowledged when both are true. A node that lost
// leadership may still acknowledge it, also when only the new leader's broker has it
// (stranded.go).
//
// If the outcome stays unknown, the error is REQUEST_TIMED_OUT. Every other error means that
// this call added nothing to the partition's log.
func (c *Requests) Append(topic *proxy.Topic, partition int32, batch []byte, deadline time.Time, done func(proxy.AppendResult)) {
	a := &pendingAppend{done: done, stageStart: time.Now(), idempotent: idempotent(batch)}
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
		case err != nil:
			a.unknown("leadership was lost while the batch was in flight; it may be committed")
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
	ws := c.brokerWaiters[g.ID]
	w := &brokerWaiter{pendingAppend: a, base: r.BaseOffset, batch: committedBatch{TP: tp, End: r.EndOffset(), At: r.At}}
	ws.add(w)
	c.applier.WhenBatchVisible(tp, w.batch.End, w.batch.At, func(err error) {
		if errors.Is(err, apply.ErrQuarantined) || errors.Is(err, apply.ErrSkipped) {
			ws.strand(w)
			return
		}
		ws.remove(w)
		var cut *apply.CutError
		switch {
		case err == nil:
			observeSince(c.stages.visible, a.stageStart)
			a.acknowledge(w.base)
		case !errors.As(err, &cut):
			a.unknown("committed, but " + err.Error())
		case cut.Offset == w.base && cut.Code != 0:
			a.fail(refusalCode(cut.Code), "every broker refuses the batch: "+cut.Message)
		default: // truncated with an earlier batch
			a.fail(kerr.NotLeaderForPartition.Code, err.Error())
		}
	})
	if g.Leading.Get() == nil {
		watch.Signal(ws.wake)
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
