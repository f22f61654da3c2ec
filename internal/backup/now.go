package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/sys/watch"
)

// unreadableTimeout is how long Now waits for a partition that cannot be read. An election takes far less.
const unreadableTimeout = 30 * time.Second

// unreadableRounds is the minimum number of rounds that Now waits, because one round may take longer than unreadableTimeout.
const unreadableRounds = 3

// Taken is the result of lockstep backup now.
type Taken struct {
	Node int32 `json:"node"`
	// Point is empty if the cluster has no topics. If nothing has changed, it names an earlier point.
	Point string    `json:"point,omitempty"`
	Time  time.Time `json:"time,omitzero"`
}

// Now waits until a complete point covers all writes acknowledged before the call, and the store lists every object that the
// point needs. If full is set, it starts a new full backup. It is safe for concurrent use.
func (u *Uploader) Now(ctx context.Context, full bool) (Taken, error) {
	if full {
		u.fullDue.Store(true)
	}
	u.listingDue.Store(true)
	seen, lastReadAt := u.rounds.Load(), time.Now()
	lastReadRound := seen
	watch.Signal(u.wake)
	for lost := false; ; {
		o, changed := u.outcome.Changed()
		if o.round > seen {
			if seen = o.round; o.readErr == nil {
				lastReadAt, lastReadRound = time.Now(), seen
			}
			switch {
			case o.storeErr != nil:
				return Taken{}, o.storeErr
			case o.complete && o.point.Number == 0:
				return Taken{Node: u.cfg.Self}, nil
			case o.complete && !(full && o.copying):
				if taken, err := u.confirm(ctx, o); !archive.IsPermanent(err) || lost {
					return taken, err
				}
				lost = true // retry once: the next rounds report the loss, or start a full backup
				u.listingDue.Store(true)
				watch.Signal(u.wake)
			case time.Since(lastReadAt) > unreadableTimeout && seen-lastReadRound >= unreadableRounds:
				return Taken{}, fmt.Errorf("the point is not complete, and lockstep status may say why: %w", o.readErr)
			}
		}
		select {
		case <-changed:
		case <-time.After(2 * roleCheckInterval):
			if !u.Report().Uploading {
				return Taken{}, errors.New("another node has become the uploader: try again")
			}
			watch.Signal(u.wake)
		case <-ctx.Done():
			return Taken{}, context.Cause(ctx)
		}
	}
}

// confirm checks that the store lists every object that the point needs.
func (u *Uploader) confirm(ctx context.Context, o outcome) (Taken, error) {
	l, err := u.archive.List(ctx, o.point.Generation.String())
	if err != nil {
		return Taken{}, err
	}
	g, p, err := l.Find(o.point.String())
	if err == nil {
		_, err = g.IntactChain(p)
	}
	if err != nil {
		return Taken{}, fmt.Errorf("the store loses what is written to it, so check its lifecycle rules and who else deletes there: %w", err)
	}
	return Taken{u.cfg.Self, o.point.String(), o.point.Time()}, nil
}
