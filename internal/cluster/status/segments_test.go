package status

import (
	"regexp"
	"strings"
	"testing"

	"lockstep/internal/cluster/announce"
)

func TestOneLineSaysWhyANodeCopiesByProduce(t *testing.T) {
	for name, tc := range map[string]struct {
		report *announce.SegmentsReport
		want   string
	}{
		"an older node":        {nil, `^$`},
		"usable":               {&announce.SegmentsReport{Enabled: true, Usable: true}, `^$`},
		"being examined":       {&announce.SegmentsReport{Enabled: true}, `^$`},
		"off":                  {&announce.SegmentsReport{Reason: "off"}, `^$`},
		"off, short copy":      {&announce.SegmentsReport{ProduceSeconds: 60, SegmentsSeconds: 20}, `^$`},
		"off, long copy":       {&announce.SegmentsReport{ProduceSeconds: 14400, SegmentsSeconds: 20}, `^node 2 .*write_segments is off; .* 4 h instead of 20 s.*$`},
		"unusable":             {&announce.SegmentsReport{Enabled: true, Reason: "read-only"}, `^node 2 .*: read-only; 100 GiB take .* every billion offsets.*$`},
		"unusable, short copy": {&announce.SegmentsReport{Enabled: true, Reason: "read-only", ProduceSeconds: 60, SegmentsSeconds: 20}, `^.*: read-only; .* 60 s instead of 20 s.*$`},
	} {
		var s Cluster
		s.addSegments(&Node{ID: 2, Segments: tc.report})

		if got := strings.Join(s.Warnings(), "\n"); !regexp.MustCompile(tc.want).MatchString(got) || s.Problems() != nil {
			t.Errorf("%s: warnings %q, problems %q", name, got, s.Problems())
		}
	}
}
