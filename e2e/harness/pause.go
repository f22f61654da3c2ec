//go:build e2e

package harness

import (
	"os"
	"testing"
	"time"
)

// WantPause fails the test if clients have waited for longer than a limit. The release check judges pauses itself, beside the
// previous release, because a busy machine would miss the limit with any build. It reads the line that is logged here.
func WantPause(t *testing.T, of string, took, limit time.Duration) {
	t.Helper()
	judgePause(t, "longest", of, took, limit)
}

// WantMedianPause is WantPause for the median of several pauses. The release check compares it even if it is within the limit.
func WantMedianPause(t *testing.T, of string, pauses []time.Duration, limit time.Duration) {
	t.Helper()
	judgePause(t, "median", of, Median(pauses), limit)
}

func judgePause(t *testing.T, kind, of string, took, limit time.Duration) {
	t.Helper()
	say := t.Logf
	if took > limit && os.Getenv("E2E_PAUSES") != "report" {
		say = t.Errorf
	}
	say("%s pause of %q: %s (limit %s)", kind, t.Name()+", "+of, Ms(took), limit)
}
