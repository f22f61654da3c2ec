package coordinator

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A member has its whole rebalance timeout, 10 s, for each revocation, and no more.
func TestEachRevocationHasItsOwnTime(t *testing.T) {
	inWorld(t, func(w *world) {
		member := func(id string) *epochClient { return &epochClient{w: w, id: id, topics: []string{"orders"}} }
		slow := member("slow")
		slow.beat(true)
		member("second").beat(true)
		slow.beat(false)
		expectEpochs(t, "the first revocation", "slow@2:2", slow)
		pass(7 * time.Second)
		member("third").beat(true)
		owned := slow.has
		slow.beat(false)
		expectEpochs(t, "the second revocation", "slow@2:1", slow)
		for _, step := range []struct {
			after time.Duration
			code  int16
		}{{7 * time.Second, 0}, {2 * time.Second, 0}, {2 * time.Second, kerr.UnknownMemberID.Code}} {
			pass(step.after)
			slow.has = owned // it gives up nothing
			if code := slow.beat(true).ErrorCode; code != step.code {
				t.Fatalf("code %d, want %d", code, step.code)
			}
		}
	})
}
