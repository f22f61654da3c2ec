package safety

import (
	"testing"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

func TestObstacleToARestartHoldsEveryNode(t *testing.T) {
	reports := func(f finding.Finding) announce.Announcement {
		return announce.Announcement{Findings: announce.Findings{All: []finding.Finding{f}}}
	}
	lookups := finding.New(finding.LookupsFail, "lookups fail")

	for name, tt := range map[string]struct {
		announced announce.Announcement
		holds     bool
	}{
		"failing lookups":          {reports(lookups), true},
		"slow lookups":             {reports(lookups.As(finding.Warning)), false},
		"denied files":             {reports(finding.New(finding.FilesDenied, "denied")), true},
		"a restart may be the fix": {reports(finding.New(finding.CertificateExpired, "of broker.ssl")), false},
		"deleted files":            {announce.Announcement{Problem: "deleted", ProblemKind: finding.DataDirDeleted}, true},
		"files written again":      {announce.Announcement{Problem: "written", ProblemKind: finding.DataDirRewritten}, false},
	} {
		r := Count(Cluster{Nodes: []Node{{ID: 1}, {ID: 2}}, Announced: map[int32]*announce.Announcement{2: &tt.announced}})
		if (r.Needed[1] != "") != tt.holds || (r.Needed[2] != "") != tt.holds {
			t.Errorf("%s: %v", name, r.Needed)
		}
	}
}
