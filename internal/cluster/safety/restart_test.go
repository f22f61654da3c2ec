package safety

import (
	"testing"

	"lockstep/internal/cluster/monitor"
	"lockstep/internal/sys/finding"
)

func TestObstacleToARestartHoldsEveryNode(t *testing.T) {
	reports := func(f finding.Finding) monitor.Announcement {
		return monitor.Announcement{Findings: monitor.Findings{All: []finding.Finding{f}}}
	}
	lookups := finding.New(finding.LookupsFail, "lookups fail")

	for name, tt := range map[string]struct {
		announced monitor.Announcement
		holds     bool
	}{
		"failing lookups":          {reports(lookups), true},
		"slow lookups":             {reports(lookups.As(finding.Warning)), false},
		"denied files":             {reports(finding.New(finding.FilesDenied, "denied")), true},
		"a restart may be the fix": {reports(finding.New(finding.CertificateExpired, "of broker.ssl")), false},
		"deleted files":            {monitor.Announcement{Problem: "deleted", ProblemKind: finding.DataDirDeleted}, true},
		"files written again":      {monitor.Announcement{Problem: "written", ProblemKind: finding.DataDirRewritten}, false},
	} {
		r := Count(Cluster{Nodes: []Node{{ID: 1}, {ID: 2}}, Announced: map[int32]*monitor.Announcement{2: &tt.announced}})
		if (r.Needed[1] != "") != tt.holds || (r.Needed[2] != "") != tt.holds {
			t.Errorf("%s: %v", name, r.Needed)
		}
	}
}
