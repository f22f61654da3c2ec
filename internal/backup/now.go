package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/sys/watch"
)

// unreadableTimeout is how long BackUpNow waits for a partition that cannot be read. An election takes far less.
const unreadableTimeout = 30 * time.Second

// unreadableRounds is the minimum number of rounds that BackUpNow waits, because one round may take longer than unreadableTimeout.
const unreadableRounds = 3

// NowResult is the result of lockstep backup now.
type NowResult struct {
	Node int32 `json:"node"`
	// Point is empty if the cluster has no topics. If nothing has changed, it names an earlier point.
	Point string    `json:"point,omitempty"`
	Time  time.Time `json:"time,omitzero"`
}

// BackUpNow waits until a complete point covers all writes acknowledged before the call, and the store lists every object that the
// point needs. If full is set, it starts a new full copy. It is safe for concurrent use.
func (u *Uploader) BackUpNow(ctx context.Context, full bool) (NowResult, error) {
	if full {
		u.fullDue.Store(true)
	}
	u.listingDue.Store(true)
	seenRound := u.rounds.Load()
	lastReadAt := time.Now()
	lastReadRound := seenRound
	watch.Signal(u.wake)
	for retried := false; ; {
		o, changed := u.outcome.Changed()
		if o.round > seenRound {
			seenRound = o.round
			if o.readErr == nil {
				lastReadAt = time.Now()
				lastReadRound = seenRound
			}
			switch {
			case o.storeErr != nil:
				return NowResult{}, o.storeErr
			case o.complete && o.point.Number == 0:
				return NowResult{Node: u.cfg.Self}, nil
			case o.complete && !(full && o.copying):
				if taken, err := u.confirm(ctx, o); !archive.IsPermanent(err) || retried {
					return taken, err
				}
				retried = true // an object is lost: the next rounds report that, or start a full copy
				u.listingDue.Store(true)
				watch.Signal(u.wake)
			case time.Since(lastReadAt) > unreadableTimeout && seenRound-lastReadRound >= unreadableRounds:
				return NowResult{}, fmt.Errorf("the point is not complete, and lockstep status may say why: %w", o.readErr)
			}
		}
		select {
		case <-changed:
		case <-time.After(2 * roleCheckInterval):
			if !u.Report().Uploading {
				return NowResult{}, errors.New("another node has become the uploader: try again")
			}
			watch.Signal(u.wake)
		case <-ctx.Done():
			return NowResult{}, context.Cause(ctx)
		}
	}
}

// confirm checks that the store lists every object that the point needs.
func (u *Uploader) confirm(ctx context.Context, o outcome) (NowResult, error) {
	l, err := u.archive.List(ctx, o.point.Generation.String())
	if err != nil {
		return NowResult{}, err
	}
	g, p, err := l.Find(o.point.String())
	if err == nil {
		_, err = g.IntactChain(p)
	}
	if err != nil {
		return NowResult{}, fmt.Errorf("the store loses what is written to it, so check its lifecycle rules and who else deletes there: %w", err)
	}
	return NowResult{u.cfg.Self, o.point.String(), o.point.Time()}, nil
}
