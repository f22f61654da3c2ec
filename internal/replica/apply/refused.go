package apply

import (
	"fmt"
	"time"

	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/notes"
	"lockstep/internal/replica/repair"
)

// laneRefusal tracks the committed batches that the broker rejected in a lane.
type laneRefusal struct {
	current *Refusal       // the batch that the broker refuses, nil if none
	saved   *notes.Refusal // the newest batch that the broker refused and has not accepted since; nil: none
	votes   backlog.TruncationVotes
}

// Refusal is a committed batch that the local broker permanently rejects. Hash and Sequence are the partition's log hash and
// producer sequence before the batch: a truncation at Offset needs them.
type Refusal struct {
	Group    uint32
	TP       fsm.TP
	Topic    string
	Index    uint64 // of the Raft entry
	Offset   int64
	Sequence int32
	Hash     uint64
	Code     int16 // Kafka error code
	Message  string
	Since    time.Time
	Certain  bool // the batch may have been acknowledged, or is part of a gap, so it is never truncated
}

func (r *Refusal) String() string {
	return fmt.Sprintf("the broker refuses the batch at offset %d with error %s %s", r.Offset, codeAndName(r.Code), r.Message)
}

// codeAndName describes a Kafka error code, such as "-1 (UNKNOWN_SERVER_ERROR)".
func codeAndName(code int16) string {
	if known := kerr.TypedErrorForCode(code); known != nil && known.Code == code {
		return fmt.Sprintf("%d (%s)", code, known.Message)
	}
	return fmt.Sprint(code)
}

func (r *Refusal) Batch() Batch { return Batch{TP: r.TP, Offset: r.Offset, Index: r.Index} }

// Unexplained reports whether the error is UNKNOWN_SERVER_ERROR. The cause may be in the broker, so the lane retries.
func (r *Refusal) Unexplained() bool { return r.Code == kerr.UnknownServerError.Code }

// holdRefused keeps the refused batch for a retry, drops all later batches, and stops the lane's input. The later batches are not
// worth keeping, because a truncation may remove them.
func (p *pipe) holdRefused(ref *appendError) {
	l := p.l
	it := p.pending[0]
	certain := it.IsCertain() || it.Batch.IsGapFiller() // a truncation would give the gap's offsets to records
	l.mu.Lock()
	certain = certain || it.Base < l.progress.promised // its bytes may have been damaged in memory since
	if l.history.truncations.Removed(&it) {            // truncated before the response came
		l.mu.Unlock()
		return
	}
	clear(p.pending[1:])
	p.pending = p.pending[:1]
	first := l.refusal.current == nil
	stored := notes.Refusal{TP: l.tp, Offset: it.Base, Index: it.Index,
		Details: &notes.RefusalDetails{Hash: it.HashBefore, Sequence: it.SeqBefore, Code: ref.code, Message: ref.message, Certain: certain}}
	if first {
		l.refusal.current = &Refusal{Group: l.f.id, TP: l.tp, Topic: l.name, Index: it.Index, Offset: it.Base, Sequence: it.SeqBefore,
			Hash: it.HashBefore, Code: ref.code, Message: ref.message, Since: time.Now(), Certain: certain}
		l.refusal.saved = &stored
		p.oldRefusal = false
	}
	l.stopInput()
	l.queue.Release(backlog.Load{Bytes: l.queue.Load.Bytes - it.Size(), Batches: l.queue.Load.Batches - 1, Pinned: l.queue.Load.Pinned - int64(it.Pinned)})
	l.progress.maxQueued = min(l.progress.maxQueued, it.Base) // the broker has neither this batch nor a later one
	l.mu.Unlock()
	if first {
		if err := l.a.notes.Refusals.Put(l.tp, &stored); err != nil {
			l.a.log.Error("cannot store that a batch is refused: check the disk of data_dir", "error", err)
		}
		l.a.bump()
		l.logRefusal(it.Base, ref, certain)
	}
}

func (l *lane) logRefusal(offset int64, ref *appendError, certain bool) {
	args := []any{"topic", l.name, "partition", l.tp.Partition, "group", l.f.id, "offset", offset, "code", ref.code, "message", ref.message}
	if certain {
		l.a.log.Error("the broker permanently refuses a committed batch: it may have been acknowledged, or is part of a gap, so it is kept, and this node does not serve the partition",
			append(args, "next", "find the cause in Kafka's log; lockstep status shows whether the other brokers refuse it too")...)
		return
	}
	l.a.log.Error("the broker permanently refuses a committed batch: this node does not serve the partition until the batch is truncated, because every broker refused it, or the topic is rebuilt here",
		args...)
}

// Refusals lists every batch that the local broker refuses, or refused before a restart and has not accepted since.
func (a *Applier) Refusals() []Refusal {
	var out []Refusal
	for _, l := range a.exceptions() {
		s := l.view()
		r := s.refusal.current
		if r == nil {
			r = batchReporter{l, s}.rememberedRefusal()
		}
		if r != nil {
			out = append(out, *r)
		}
	}
	return out
}

// QuarantineRefused quarantines a partition if its broker still refuses the batch, which other
// brokers accepted. It reports whether it did.
func (a *Applier) QuarantineRefused(b Batch, reason string) bool {
	l := a.lane(b.TP)
	if l == nil {
		return false
	}
	current := l.view().refusal.current
	refused := current != nil && b.matches(current)
	if refused {
		l.startQuarantine(repair.CauseRefused.Reasonf("%s", reason))
	}
	return refused
}

// forgetRefusal deletes the stored refusal if the broker's log, which ends at end, now has that batch. It does so before any
// other goroutine learns that the broker has the batch.
func (p *pipe) forgetRefusal(end int64) (accepted bool, err error) {
	saved := p.l.view().refusal.saved
	if saved == nil || end <= saved.Offset {
		return false, nil
	}
	return true, p.l.a.notes.Refusals.Delete(p.l.tp)
}

// mayBeTruncated reports whether the broker refused the batch before a restart, and this node has not yet read as far
// as a leader has applied. The unread entries may truncate the batch, so the broker must not get it now.
func (p *pipe) mayBeTruncated(it *backlog.Item) bool {
	l := p.l
	if !p.oldRefusal {
		return false
	}
	saved := l.view().refusal.saved
	if saved == nil || it.Index != saved.Index || it.Base != saved.Offset {
		return false
	}
	m := l.f.leaderApplied.Get()
	p.oldRefusal = m.n == 0 || l.f.dispatchedIndex.Get() < m.index
	return p.oldRefusal || p.hasRequests() // the truncation may have been read since this step looked for requests
}

// errVotedToTruncate keeps a lane from appending a batch that is about to be truncated.
var errVotedToTruncate = errors.New("the batch is about to be truncated")
