package apply

import (
	"time"

	"lockstep/internal/replica/apply/backlog"
)

// fencedSince returns the time after which a batch's timestamp must lie for the broker to remember its producer for a while. An
// operator may have given the broker a shorter expiry than backlog.FenceHorizon assumes.
func (a *Applier) fencedSince(now time.Time) time.Time {
	horizon := min(backlog.FenceHorizon, a.cfg.Broker.ProducerExpiry()/2)
	return now.Add(-horizon)
}
