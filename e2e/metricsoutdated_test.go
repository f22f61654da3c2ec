//go:build e2e

package e2e

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// outdatedClient fetches as a client of Kafka 0.10 does.
func (s *situations) outdatedClient() {
	if _, err := harness.RawRoundTrip(s.ctx, s.c.Node(1).KafkaAddr(), &kmsg.FetchRequest{Version: 3, ReplicaID: -1}); err == nil {
		s.t.Error("Fetch 3 is answered")
	}
	harness.WaitFor(s.t, "an outdated request", time.Minute, func(context.Context) error {
		return s.seen.moved("lockstep_outdated_requests_total")
	})
}
