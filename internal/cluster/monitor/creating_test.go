package monitor

import (
	"testing"
	"time"

	"lockstep/internal/replica/apply"
)

// Leadership stays with a broker that is slow to create a topic, but not for ever.
func TestSlowCreationIsNotIncomplete(t *testing.T) {
	for _, c := range []struct {
		waited     time.Duration
		reason     string
		incomplete int
	}{{40 * time.Second, "", 0}, {40 * time.Second, "refused", 1}, {time.Hour, "", 1}} {
		var rep GroupReport
		since := time.Now().Add(-c.waited)
		rep.addOffline([]apply.PartitionStatus{{State: string(apply.StateOpening), Reason: c.reason, Since: since}}, BrokerReport{Up: true, Since: since})
		if rep.Incomplete != c.incomplete {
			t.Errorf("%+v: %d incomplete", c, rep.Incomplete)
		}
	}
}
