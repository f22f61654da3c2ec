package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A granted or revoked permission changes a member's matches even if no topic changes.
func TestPatternFollowsPermissions(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a := &modernClient{w: w, id: "a", pattern: "ord.*", denied: []string{"orders"}}
		beatFor := func(d time.Duration) {
			for range d / testSettings.ConsumerHeartbeat {
				advanceClock(testSettings.ConsumerHeartbeat)
				a.sendHeartbeat(false)
			}
		}
		a.sendHeartbeat(true)
		expectEpochs(t, "without the right", "a@2:0", a)
		a.denied = nil
		beatFor(15 * time.Second)
		expectEpochs(t, "with the right", "a@3:3", a)
		before := w.written()
		beatFor(time.Minute)
		if n := w.written() - before; n != 0 {
			t.Errorf("%d entries while nothing changed", n)
		}
		a.denied = []string{"orders"}
		beatFor(20 * time.Second)
		expectEpochs(t, "when it is withdrawn", "a@4:0", a)
	})
}

func TestPatternSize(t *testing.T) {
	withFixture(t, func(w *fixture) {
		for pattern, want := range map[string]int16{
			`[a-z0-9._-]{1,249}`:                               codeNone,
			strings.Repeat(`(some|other)\.topic\.name|`, 100):  codeNone,
			strings.Repeat(`(?:.?){1000}`, 10):                 kerr.InvalidRegularExpression.Code,
			"[" + strings.Repeat("a", len(longestText)) + "]*": kerr.InvalidRegularExpression.Code,
			`a)|(b`: kerr.InvalidRegularExpression.Code,
		} {
			a := &modernClient{w: w, id: "a", pattern: pattern}
			if code := a.sendHeartbeat(true).ErrorCode; code != want {
				t.Errorf("%.30s: code %d, want %d", pattern, code, want)
			}
		}
	})
}

// A pattern is matched once for a version of the topics, and each caller may change its result.
func TestMatchesAreCached(t *testing.T) {
	topics := &Topics{ByName: map[string]Topic{"orders": {}, "bills": {}}}
	allocs := testing.AllocsPerRun(5, func() {
		m, err := topics.matchPattern("ord.*")
		if err != nil || !slices.Equal(m.Topics, []string{"orders"}) {
			t.Fatalf("%v, %v", m, err)
		}
		clear(m.Topics)
	})
	if allocs > 2 {
		t.Errorf("%v allocations for a known pattern", allocs)
	}
}

func TestPatternCacheIsBounded(t *testing.T) {
	topics := new(Topics)
	for i := range 2 * patternCacheSize {
		if _, err := topics.matchPattern(fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(topics.patterns.matches); n != patternCacheSize {
		t.Errorf("%d patterns are remembered", n)
	}
}
