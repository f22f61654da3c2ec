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

	Topics, Bytes int64 // what the broker has loaded from segment files since the node started
}

// How long segment files are not used after a failure. A restart of the broker ends each pause.
const (
	pauseAfterFailedCheck = 5 * time.Second  // the self-test's checks are cheap, and the operator may be fixing the cause
	pauseAfterFailedTopic = time.Minute      // the cause may be in a log directory that the self-test does not use
	pauseAfterFailedWrite = 10 * time.Minute // the work of a whole copy may have been wasted
)

const reasonOff = "recovery.write_segments is off"

// usability records whether segment files can be used with the broker.
type usability struct {
	selfTestPassed bool
	reason         string // why no copy may begin
	pausedUntil    time.Time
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
	return &unusableError{reason: fmt.Sprintf(format, args...), pause: pauseAfterFailedCheck}
}

// writeFailed returns the ErrUnusable for a failed write or load, which causes the longest pause.
func writeFailed(format string, args ...any) error {
	return &unusableError{reason: fmt.Sprintf(format, args...), pause: pauseAfterFailedWrite}
}

// Status returns the current status. It never blocks.
func (a *Area) Status() Status {
	if a == nil || !a.cfg.Enabled {
		return Status{Reason: reasonOff}
	}

	v := a.usability.Get()
	return Status{Enabled: true, Examined: v.selfTestPassed || v.reason != "", Usable: v.selfTestPassed && v.reason == "", Reason: v.reason,
		Topics: a.loadedTopics.Load(), Bytes: a.loadedBytes.Load()}
}

// Findings reports the loaded folders that the broker may not write. It never blocks.
func (a *Area) Findings() []finding.Finding { return a.guard.Findings() }

// LoadedFolders counts the partitions' folders that still belong to the node's user.
func (a *Area) LoadedFolders() int { return a.guard.Folders() }

// Usable returns Status().Usable, but first waits for the result of the self-test.
func (a *Area) Usable(ctx context.Context) bool {
	return a.Status().Enabled && a.awaitSelfTest(ctx) == nil && a.Status().Usable
}

// pauseIfUnusable stops new copies from using segment files if err is an ErrUnusable, for the error's pause or at least for minPause.
func (a *Area) pauseIfUnusable(err error, minPause time.Duration) {
	u, ok := errors.AsType[*unusableError](err)
	if !ok {
		return
	}

	before := a.updateUsability(func(v *usability) {
		v.reason = u.reason
		v.pausedUntil = time.Now().Add(max(u.pause, minPause, time.Until(v.pausedUntil)))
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
		case v.selfTestPassed:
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
