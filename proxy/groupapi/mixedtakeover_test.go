package groupapi

import (
	"testing"
	"time"

	"lockstep/proxy"
)

// No new takeover begins after the first minute, so the next request must drop the old ones.
func TestTakeoversThatAreOverAreDropped(t *testing.T) {
	a := &API{takeovers: takeovers{groups: map[string]*takeover{"old": {since: time.Now().Add(-2 * takeoverLasts)}}}}
	if a.takeover(nil, new(proxy.View), "other"); len(a.takeovers.groups) != 0 {
		t.Errorf("kept %v", a.takeovers.groups)
	}
}
