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
	Examined bool   // Usable is known
	Usable   bool   // the broker has loaded the examination's files, and nothing has failed lately
	Reason   string // why not, and what to do

	Topics, Bytes int64 // loaded since the start
}

// How long segment files are not used. A restart of the broker ends each pause.
const (
	pauseAfterCheck   = 5 * time.Second  // the examination's checks are cheap, and the owner may be mending the cause
	pauseAfterTopic   = time.Minute      // the cause may be in a log directory that the examination does not use
	pauseAfterFailure = 10 * time.Minute // a copy may have been lost
)

const reasonOff = "recovery.write_segments is off"

// verdict is what is known of the broker.
type verdict struct {
	passed bool   // it has loaded the examination's files
	reason string // why no copy may begin
	until  time.Time
}

// unusable is an ErrUnusable with its reason.
type unusable struct {
	reason string
	pause  time.Duration
}

func (u *unusable) Error() string { return ErrUnusable.Error() + ": " + u.reason }
func (u *unusable) Unwrap() error { return ErrUnusable }

// refusal is the error of a check.
func refusal(format string, args ...any) error {
	return &unusable{reason: fmt.Sprintf(format, args...), pause: pauseAfterCheck}
}

// failure is the error of a write or a load.
func failure(format string, args ...any) error {
	return &unusable{reason: fmt.Sprintf(format, args...), pause: pauseAfterFailure}
}

// Status never blocks.
func (a *Area) Status() Status {
	if a == nil || !a.cfg.Enabled {
		return Status{Reason: reasonOff}
	}

	v := a.verdict.Get()
	return Status{Enabled: true, Examined: v.passed || v.reason != "", Usable: v.passed && v.reason == "", Reason: v.reason,
		Topics: a.loads.Load(), Bytes: a.bytes.Load()}
}

// Findings name the loaded folders that the broker may not write. It never blocks.
func (a *Area) Findings() []finding.Finding { return a.guard.Findings() }

// LoadedFolders counts the partitions' folders that still belong to the node's user.
func (a *Area) LoadedFolders() int { return a.guard.Folders() }

// Usable is Status().Usable, but waits for the end of an examination.
func (a *Area) Usable(ctx context.Context) bool {
	return a.Status().Enabled && a.awaitExamination(ctx) == nil && a.Status().Usable
}

// report shows an ErrUnusable in Status for at least a while. It ignores other errors.
func (a *Area) report(err error, atLeast time.Duration) {
	u, ok := errors.AsType[*unusable](err)
	if !ok {
		return
	}

	before := a.changeVerdict(func(v *verdict) {
		v.reason, v.until = u.reason, time.Now().Add(max(u.pause, atLeast, time.Until(v.until)))
	})
	if before.reason != u.reason {
		a.cfg.Logger.Warn("new replicas are copied by Produce, not as segment files", "reason", u.reason)
	}
}

func (a *Area) changeVerdict(change func(*verdict)) (before verdict) {
	a.mu.Lock()
	defer a.mu.Unlock()

	before = a.verdict.Get()
	v := before
	change(&v)
	a.verdict.Set(v)
	return before
}

// awaitExamination returns nil once the broker has passed. Another topic's failure does not end a copy that is under way.
func (a *Area) awaitExamination(ctx context.Context) error {
	for {
		v, changed := a.verdict.Changed()
		switch {
		case v.passed:
			return nil
		case v.reason != "":
			return refusal("%s", v.reason)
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
