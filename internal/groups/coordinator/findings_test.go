package coordinator

import (
	"testing"

	"lockstep/internal/sys/finding"
)

func (w *fixture) expectProblems(when string, want int) {
	w.t.Helper()
	if problems, _ := finding.Messages(w.coordinator().Findings()); len(problems) != want {
		w.t.Errorf("%s: problems %q", when, problems)
	}
}

// The total stays below the limit, because the group that would exceed it is refused. Status must report the refusal anyway.
func TestRefusedGroupIsAProblemUntilItFits(t *testing.T) {
	forEachType(t, "orders", func(w *fixture, m []*soleSubscriber) {
		w.limitAssigned(16)
		expectServed(w.t, "two groups", "++", m[0], m[1])
		w.expectProblems("below the limit", 0)

		expectServed(w.t, "a third", "-", m[2])
		w.expectProblems("after the refusal", 1)

		m[0].epoch = leaveEpoch
		expectServed(w.t, "one group stops", "+", m[0])
		w.expectProblems("with room again", 0)
	})
}
