package coordinator

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A member has its whole rebalance timeout, 10 s, for each revocation, and no more.
func TestEachRevocationHasItsOwnTimeout(t *testing.T) {
	withFixture(t, func(w *fixture) {
		member := func(id string) *modernClient { return &modernClient{w: w, id: id, topics: []string{"orders"}} }
		slow := member("slow")
		slow.sendHeartbeat(true)
		member("second").sendHeartbeat(true)
		slow.sendHeartbeat(false)
		expectEpochs(t, "the first revocation", "slow@2:2", slow)
		advanceClock(7 * time.Second)
		member("third").sendHeartbeat(true)
		owned := slow.has
		slow.sendHeartbeat(false)
		expectEpochs(t, "the second revocation", "slow@2:1", slow)
		for _, step := range []struct {
			after time.Duration
			code  int16
		}{{7 * time.Second, 0}, {2 * time.Second, 0}, {2 * time.Second, kerr.UnknownMemberID.Code}} {
			advanceClock(step.after)
			slow.has = owned // the member revokes nothing
			if code := slow.sendHeartbeat(true).ErrorCode; code != step.code {
				t.Fatalf("code %d, want %d", code, step.code)
			}
		}
	})
}
