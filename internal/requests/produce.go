package requests

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/tracemark"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// pendingAppend is one produced batch between its Raft proposal and its response.
type pendingAppend struct {
	proposer.Batch
	of         *groupAppends
	done       func(proxy.AppendResult)
	idempotent bool // the next leader deduplicates a retry
	responded  atomic.Bool

	// guarded by the mu of deadlines
	step  *step
	place int
}

// groupAppends carries out the appends to one Raft group. It is their proposer.Sink.
type groupAppends struct {
	requests  *Requests
	group     *raftnode.Group
	deadlines *deadlines
	waiters   *brokerWaiters
	marking   atomic.Pointer[marking] // nil before the first batch
}

// marking says whether a group's batches are marked as certain.
type marking struct {
	on    bool
	until time.Time
}

// markingFor is how long a marking is used. The nodes report on their brokers as often.
const markingFor = 250 * time.Millisecond

func (ga *groupAppends) marksCertain(now time.Time) bool {
	m := ga.marking.Load()
	rq := ga.requests
	if m == nil || now.After(m.until) {
		m = &marking{rq.cfg.AcknowledgeAtCommit && rq.hasMinLevel() && rq.view.MayPromise(ga.group), now.Add(markingFor)}
		ga.marking.Store(m)
	}
	return m.on
}

func newGroupAppends(rq *Requests) map[uint32]*groupAppends {
	out := make(map[uint32]*groupAppends)
	for _, g := range rq.node.Groups() {
		out[g.ID] = &groupAppends{requests: rq, group: g, deadlines: newDeadlines(), waiters: newBrokerWaiters()}
	}
	return out
}

// expired sends the timeout response. It first withdraws the proposal, unless Raft is already appending it, because the caller
// releases the batch's memory reservation on the response.
func (a *pendingAppend) expired() {
	a.of.group.Withdraw(&a.Batch)
	a.unknown("not committed and visible in time; it may still be")
	a.of.group.Withdraw(&a.Batch) // Append may have queued it between the two
}

func (a *pendingAppend) respond(r proxy.AppendResult) {
	if a.responded.CompareAndSwap(false, true) {
		a.of.deadlines.remove(a)
		a.done(r)
	}
}

func (a *pendingAppend) acknowledge(logStart int64) {
	a.respond(proxy.AppendResult{BaseOffset: a.Result.BaseOffset, LogStartOffset: logStart})
}

// unknown responds for a batch that is or may be in the log. REQUEST_TIMED_OUT is the only error for that: after any
// other, clients and their users may assume that the batch was not written.
func (a *pendingAppend) unknown(message string) { a.fail(kerr.RequestTimedOut.Code, message) }

func (a *pendingAppend) fail(code int16, message string) {
	a.respond(proxy.AppendResult{Code: code, Message: message, BaseOffset: -1, LogStartOffset: -1})
}

// Append implements proxy.Producer. It proposes the batch, and acknowledges it once it is committed, and this node
// has promised it or its broker has it. A node that lost leadership may still acknowledge it, also when only the new leader's
// broker has it (formerleader.go).
//
// If the outcome stays unknown, the error is REQUEST_TIMED_OUT. Every other error means that
// this call added nothing to the partition's log.
func (rq *Requests) Append(topic *proxy.Topic, partition int32, batch kafkawire.Part, deadline time.Time, done func(proxy.AppendResult)) {
	rq.append(nil, topic, partition, batch, deadline, done)
}

// AppendIn is Append for a batch of a transaction.
func (rq *Requests) AppendIn(t partlog.Transaction, topic *proxy.Topic, partition int32, batch kafkawire.Part, deadline time.Time, done func(proxy.AppendResult)) {
	rq.append(&t, topic, partition, batch, deadline, done)
}

// sizeProblem says why a batch is too large for the nodes, "" if it is not.
func (rq *Requests) sizeProblem(size int) string {
	limit := rq.cfg.MaxBatchBytes
	advice := "raise raft.max_entry_bytes"
	if size > limit && rq.cfg.LargestBatch != nil {
		limit, advice = rq.cfg.LargestBatch()
	}

	if size <= limit {
		return ""
	}
	return fmt.Sprintf("the batch has %d bytes, and the nodes take %d: %s", size, limit, advice)
}

func (rq *Requests) append(in *partlog.Transaction, topic *proxy.Topic, partition int32, batch kafkawire.Part, deadline time.Time, done func(proxy.AppendResult)) {
	refuse := func(code int16, message string) { // in another goroutine: the caller may hold a lock that done needs
		go done(proxy.AppendResult{Code: code, Message: message, BaseOffset: -1, LogStartOffset: -1})
	}
	tp := fsm.TP{Topic: topic.ID, Partition: partition}
	g := rq.view.GroupOf(topic.ID, partition)
	switch tooLarge := rq.sizeProblem(len(batch.Batch)); {
	case g == nil:
		refuse(kerr.UnknownTopicOrPartition.Code, "")
		return
	case tooLarge != "":
		refuse(kerr.MessageTooLarge.Code, tooLarge)
		return
	case !rq.cfg.StateSize.AdmitsBatch(g, tp, batch.Batch.Sender()) && g.Leading.Get() != nil:
		refuse(kerr.NotEnoughReplicas.Code, "the cluster has no memory for another producer until idle ones are evicted; see lockstep status")
		return
	}
	a := &pendingAppend{of: rq.appends[g.ID], done: done, idempotent: batch.Batch.ProducerID() >= 0}
	now := time.Now()
	batch.Batch.SetCertainMark(batch.Batch.MayBeCertain() && a.of.marksCertain(now))
	a.Batch = proposer.Batch{Part: batch, Transaction: in, Proposed: now, OutcomeTimeout: outcomeTimeout(a.idempotent, deadline.Sub(now)), Owner: a}
	a.of.deadlines.add(a, deadline)
	tracemark.Note(tracemark.Proposed, now.UnixNano())
	g.ProposeBatch(tp, &a.Batch, a.of)
	if a.responded.Load() { // it may have expired before it was queued
		g.Withdraw(&a.Batch)
	}
}

// idempotentTimeout is how long an idempotent batch waits for its outcome on a node that lost leadership. The next
// leader deduplicates a retry, and this node may be isolated for long.
const idempotentTimeout = 2 * time.Second

// outcomeTimeout is how long a batch waits for its outcome after leadership is lost. A non-idempotent batch waits until
// the deadline, because a retry may duplicate it.
func outcomeTimeout(idempotent bool, left time.Duration) time.Duration {
	if idempotent {
		return min(left, idempotentTimeout)
	}
	return left
}

// Failed implements proposer.Sink.
func (ga *groupAppends) Failed(b *proposer.Batch, err error) {
	a := b.Owner.(*pendingAppend)
	switch {
	case errors.Is(err, proposer.ErrNotLeader), errors.Is(err, proposer.ErrStopped):
		a.fail(kerr.NotLeaderForPartition.Code, "")
	default:
		a.unknown("leadership was lost while the batch was in flight; it may be committed")
	}
}

// Committed implements proposer.Sink. The batches that the command appended wait for the broker together. A duplicate waits
// separately, because its records are at the original's offsets.
func (ga *groupAppends) Committed(batches []*proposer.Batch, r *fsm.Result, stored func()) {
	now := time.Now()
	appended := make([]*pendingAppend, 0, len(batches))
	for _, b := range batches {
		a := b.Owner.(*pendingAppend)
		if b.Result.Verdict == fsm.Rejected {
			a.fail(b.Result.Code, r.Message)
			continue
		}
		failpoint.Hit(failpoint.ResultAfter)
		tracemark.Note(tracemark.Committed, b.Proposed.UnixNano(), int64(ga.group.ID), int64(r.At.Index), int64(r.TP.Partition), b.Result.BaseOffset)
		ga.requests.stages.commit.Observe(now.Sub(b.Proposed).Seconds())
		if b.Result.Verdict == fsm.Appended {
			appended = append(appended, a)
			continue
		}
		end := b.Result.BaseOffset + int64(b.Batch.Count())
		original := committedBatch{TP: r.TP, End: end, At: r.At}
		ga.respondWhenVisible(&brokerWaiter{appends: []*pendingAppend{a}, since: now, batch: original, logStart: r.LogStart}, func() {})
	}
	if r.Verdict != fsm.Appended {
		stored()
		return
	}
	batch := committedBatch{TP: r.TP, End: r.EndOffset(), At: r.At}
	ga.respondWhenVisible(&brokerWaiter{appends: appended, alone: r.Kind != fsm.KindAppendMerged, since: now, batch: batch, logStart: r.LogStart}, stored)
}

// respondWhenVisible responds once this node has promised the committed batch, or its broker has it.
func (ga *groupAppends) respondWhenVisible(w *brokerWaiter, stored func()) {
	ws := ga.waiters
	ws.add(w)
	ga.requests.applier.WhenBatchVisible(w.batch.TP, w.batch.End, w.batch.At, func(err error) {
		stored()
		if errors.Is(err, apply.ErrQuarantined) || errors.Is(err, apply.ErrSkipped) {
			ws.markNotHere(w)
			return
		}
		ws.remove(w)
		waited := time.Since(w.since).Seconds()
		if err == nil {
			ga.requests.noteAcknowledged(w.appends)
		}
		for _, a := range w.appends {
			if err != nil {
				a.notVisible(err, w.alone)
				continue
			}
			ga.requests.stages.visible.Observe(waited)
			a.acknowledge(w.logStart)
		}
	})
	if ga.group.Leading.Get() == nil {
		watch.Signal(ws.wake)
	}
}

// notVisible responds for a committed batch that this node's broker will not get. The producer gets the brokers' error
// only if its batch was appended alone, not merged with others. A duplicate's original may have been merged.
func (a *pendingAppend) notVisible(err error, alone bool) {
	var cut *apply.TruncationError
	switch {
	case !errors.As(err, &cut):
		a.unknown("committed, but " + err.Error())
	case alone && cut.Code != 0 && cut.Offset == a.Result.BaseOffset:
		a.fail(refusalCode(cut.Code), "every broker refuses the batch: "+cut.Message)
	default: // truncated because of another producer's batch
		a.fail(kerr.NotLeaderForPartition.Code, err.Error())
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
