package monitor

import (
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
)

func TestReportSaysWhatMayBeCopied(t *testing.T) {
	tp := fsm.TP{Topic: 7, Partition: 1}
	other := apply.PartitionStatus{TopicID: 7, State: string(apply.StateCopying)}
	for name, c := range map[string]struct {
		offline []apply.PartitionStatus
		want    bool
	}{
		"copying":          {[]apply.PartitionStatus{{TopicID: 7, Partition: 1, State: string(apply.StateCopying)}}, true},
		"quarantined":      {[]apply.PartitionStatus{{TopicID: 7, Partition: 1, State: string(apply.StateQuarantined)}}, false},
		"another one":      {[]apply.PartitionStatus{other}, false},
		"too many to name": {slices.Repeat([]apply.PartitionStatus{other}, maxOffline), true},
	} {
		if rep := (GroupReport{Offline: c.offline}); rep.mayCopy(tp) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
