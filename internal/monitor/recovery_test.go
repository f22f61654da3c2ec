package monitor

import "testing"

// A failed flush is a problem until the next one succeeds, not as long as the process runs.
func TestFailedFlushIsAProblemForAsLongAsItLasts(t *testing.T) {
	t.Parallel()
	var s Status
	s.addRecovery(1, &RecoveryReport{FlushErrors: 3})
	if len(s.Problems) != 0 {
		t.Errorf("flushes go well again, and the problems are %q", s.Problems)
	}
	s.addRecovery(1, &RecoveryReport{FlushErrors: 3, Unflushed: true})
	if len(s.Problems) != 1 {
		t.Errorf("the newest flush failed, and the problems are %q", s.Problems)
	}
}
