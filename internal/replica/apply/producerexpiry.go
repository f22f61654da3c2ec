package apply

import (
	"time"

	"lockstep/internal/replica/apply/backlog"
)

// fencedSince returns a cutoff time. The broker is sure to remember a producer for a while if the producer's last batch has a
// later timestamp. The cutoff allows for a broker whose producer expiry is shorter than backlog.FenceHorizon assumes.
func (a *Applier) fencedSince(now time.Time) time.Time {
	horizon := min(backlog.FenceHorizon, a.cfg.Broker.ProducerExpiry()/2)
	return now.Add(-horizon)
}
