package apply

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
)

// fill is the phase in which the replica agrees with the committed log, but must not be served yet. It removes the reasons for that
// one after the other, and returns nil when there is none left. On most connections there is none to begin with, and the lane shows no
// other state meanwhile. If an earlier reason arises again, a step returns errIncomplete.
func (conn *connection) fill(ctx context.Context) error {
	steps := [...]func(context.Context) error{
		conn.awaitTransactionSupport,
		conn.compareStable,
		conn.awaitSegmentFiles,
		conn.appendMissing,
		conn.compareReturnedFiles,
		conn.compareKeys,
		conn.finishCopy,
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// appendMissing appends until the broker has accepted a batch that it had refused, and has all that the Raft log no longer holds.
func (conn *connection) appendMissing(ctx context.Context) error {
	return conn.appendWhile(ctx, func() (bool, error) {
		s := conn.p.l.view()
		if s.refusal.current == nil && s.progress.acked >= s.progress.target {
			return false, nil
		}
		conn.showFilling(s, "")
		return true, nil
	})
}

// appendDuring runs a comparison in the background, and appends until that has ended. why is shown meanwhile. A comparison that finds
// a difference calls startQuarantine, which ends ctx. Its own context also ends with this call.
func (conn *connection) appendDuring(ctx context.Context, why string, compare func(context.Context)) error {
	l := conn.p.l
	if s := l.view(); s.progress.acked < s.progress.target { // the catch-up has found the Raft log trimmed again
		return errIncomplete
	}

	comparing, cancel := context.WithCancel(ctx)
	defer cancel()
	var ended atomic.Bool
	conn.showFilling(l.view(), why)
	l.a.wg.Go(func() {
		compare(comparing)
		ended.Store(true)
		watch.Signal(l.requests.wake)
	})

	err := conn.appendWhile(ctx, func() (bool, error) {
		conn.showFilling(l.view(), why)
		return !ended.Load(), nil
	})
	return cmp.Or(err, context.Cause(ctx))
}

// showFilling shows why the replica is not served. A refused batch and missing batches take precedence over why, except in a load.
func (conn *connection) showFilling(s *laneState, why string) {
	l := conn.p.l
	if refused := s.refusal.current; refused != nil {
		l.enter(filling{}, laneCondition{state: replicastate.Refused, reason: refused.String()})
		return
	}

	if conn.load == nil && s.progress.acked < s.progress.target {
		why = fmt.Sprintf("the broker holds offsets up to %d, and the raft log begins at %d", s.progress.acked, s.progress.target)
	}
	if stalled := l.copied.whyStalled(); stalled != "" {
		why += "; " + stalled
	}
	l.enter(filling{}, laneCondition{state: replicastate.Copying, reason: why})
}

// finishCopy is the last step. After a copy it may return errReconnect, because reconnecting deletes the leading fillers and compares
// the last stable offset.
func (conn *connection) finishCopy(context.Context) error {
	l := conn.p.l
	if l.copied.keys.isDue() {
		return errIncomplete
	}
	copied, err := l.clearTarget()
	if err != nil {
		return err
	}
	if err := l.noteCopied(); err != nil {
		return err
	}
	if !copied {
		return nil
	}

	l.a.log.Info("copied the records that the broker was missing", "topic", l.name, "partition", l.tp.Partition, "group", l.f.id)
	if l.view().history.transactions || l.a.fetcher.StartsAboveZero(l.tp) {
		return errReconnect
	}
	return nil
}

// clearTarget reports whether a copy has ended. It returns errIncomplete if the catch-up has raised the target meanwhile.
func (l *lane) clearTarget() (copied bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.progress.acked < l.progress.target {
		return false, errIncomplete
	}
	if l.progress.target == 0 {
		return false, nil
	}
	l.progress.target = 0
	l.copied.stalled.Store(nil)
	return true, nil
}

// noteCopied persists, before a complete log is served, that it may hold batches of Raft entries that a leader's snapshot has skipped.
func (l *lane) noteCopied() error {
	missing := l.f.log.Missing()
	if missing <= l.copied.completeIndex.Load() {
		return nil
	}
	if s := l.view(); s.progress.startIndex < missing || s.progress.acked < s.progress.target {
		return nil
	}

	if err := l.a.notes.Copied.PutTogether(l.tp, missing); err != nil {
		return err
	}
	l.copied.completeIndex.Store(missing)
	return nil
}
