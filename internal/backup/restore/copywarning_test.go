package restore

import (
	"strings"
	"testing"
)

// The warning depends on the duration of the copies, not on their size, because fillers may take hours.
func TestPlanWarnsOfLongCopies(t *testing.T) {
	for seconds, want := range map[float64]bool{0: false, 3: false, 7200: true} {
		p := Plan{Bytes: 1, CopySeconds: seconds}
		p.addWarnings(Target{SpoolBytes: 1 << 30})
		if got := strings.Join(p.Warnings, "\n"); strings.Contains(got, "on one broker for about") != want {
			t.Errorf("copies of %.0f s: %s", seconds, got)
		}
	}
}
