package staging

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/internal/sys/finding"
)

// Status says whether new replicas are written as segment files.
type Status struct {
	Enabled  bool
	Examined bool   // whether Usable is known yet
	Usable   bool   // the broker has passed the self-test, and nothing has failed recently
	Reason   string // why Usable is false, and what to do

	Topics, Bytes int64 // loaded since the node started
}

// How long segment files are not used after a failure. A restart of the broker ends each pause.
const (
	pauseAfterCheck   = 5 * time.Second  // the self-test's checks are cheap, and the operator may be fixing the cause
	pauseAfterTopic   = time.Minute      // the cause may be in a log directory that the self-test does not use
	pauseAfterFailure = 10 * time.Minute // the work of a whole copy may have been wasted
)

const reasonOff = "recovery.write_segments is off"

// usability records whether segment files can be used with the broker.
type usability struct {
	passed bool   // the broker has passed the self-test
	reason string // why no copy may begin
	until  time.Time
}

// unusableError is an ErrUnusable with its reason, and with the time for which segment files are not used.
type unusableError struct {
	reason string
	pause  time.Duration
}

func (u *unusableError) Error() string { return ErrUnusable.Error() + ": " + u.reason }
func (u *unusableError) Unwrap() error { return ErrUnusable }

// checkFailed returns the ErrUnusable for a failed check of a precondition.
func checkFailed(format string, args ...any) error {
	return &unusableError{reason: fmt.Sprintf(format, args...), pause: pauseAfterCheck}
}

// writeFailed returns the ErrUnusable for a failed write or load, which causes the longest pause.
func writeFailed(format string, args ...any) error {
	return &unusableError{reason: fmt.Sprintf(format, args...), pause: pauseAfterFailure}
}

// Status returns the current status. It never blocks.
func (a *Area) Status() Status {
	if a == nil || !a.cfg.Enabled {
		return Status{Reason: reasonOff}
	}

	v := a.usability.Get()
	return Status{Enabled: true, Examined: v.passed || v.reason != "", Usable: v.passed && v.reason == "", Reason: v.reason,
		Topics: a.loads.Load(), Bytes: a.bytes.Load()}
}

// Findings reports the loaded folders that the broker may not write. It never blocks.
func (a *Area) Findings() []finding.Finding { return a.guard.Findings() }

// LoadedFolders counts the partitions' folders that still belong to the node's user.
func (a *Area) LoadedFolders() int { return a.guard.Folders() }

// Usable returns Status().Usable, but first waits for the result of the self-test.
func (a *Area) Usable(ctx context.Context) bool {
	return a.Status().Enabled && a.awaitSelfTest(ctx) == nil && a.Status().Usable
}

// report shows an ErrUnusable in Status for the error's pause, or for atLeast if that is longer. It ignores other errors.
func (a *Area) report(err error, atLeast time.Duration) {
	u, ok := errors.AsType[*unusableError](err)
	if !ok {
		return
	}

	before := a.updateUsability(func(v *usability) {
		v.reason, v.until = u.reason, time.Now().Add(max(u.pause, atLeast, time.Until(v.until)))
	})
	if before.reason != u.reason {
		a.cfg.Logger.Warn("new replicas are copied by Produce, not as segment files", "reason", u.reason)
	}
}

func (a *Area) updateUsability(change func(*usability)) (before usability) {
	a.mu.Lock()
	defer a.mu.Unlock()

	before = a.usability.Get()
	v := before
	change(&v)
	a.usability.Set(v)
	return before
}

// awaitSelfTest returns nil once the broker has passed the self-test, even if another topic has failed since then.
func (a *Area) awaitSelfTest(ctx context.Context) error {
	for {
		v, changed := a.usability.Changed()
		switch {
		case v.passed:
			return nil
		case v.reason != "":
			return checkFailed("%s", v.reason)
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-a.ctx.Done():
			return context.Cause(a.ctx)
		}
	}
}
