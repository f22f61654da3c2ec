package status

import (
	"strings"
	"testing"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/repair"
)

func TestOverdueScrubIsAWarning(t *testing.T) {
	var s Cluster
	s.addScrub(1, nil)
	s.addScrub(2, &announce.RecoveryReport{Scrub: repair.ScrubStatus{OldestPassSeconds: 7200}})
	s.addScrub(3, &announce.RecoveryReport{Scrub: repair.ScrubStatus{OldestPassSeconds: 700_000, Overdue: true}})

	if len(s.Problems()) > 0 || len(s.Warnings()) != 1 || !strings.Contains(s.Warnings()[0], "8 days") {
		t.Errorf("problems %q, warnings %q", s.Problems(), s.Warnings())
	}
}
