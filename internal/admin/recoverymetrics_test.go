package admin

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
)

// reported is a collector of one report.
type reported struct {
	*collector
	report *announce.RecoveryReport
}

func (r *reported) Collect(ch chan<- prometheus.Metric) { collectRecovery(r.emitTo(ch), r.report) }

// Every metric has a value, whatever a node reports.
func TestRecoveryMetrics(t *testing.T) {
	gather := func(r *announce.RecoveryReport) map[string]float64 {
		t.Helper()
		reg := prometheus.NewPedanticRegistry()
		reg.MustRegister(&reported{NewCollector(nil, Config{}).(*collector), r})
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		out := map[string]float64{}
		for _, f := range families {
			for _, m := range f.Metric {
				name := strings.TrimPrefix(f.GetName(), "lockstep_")
				for _, l := range m.Label {
					name += " " + l.GetValue()
				}
				out[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
		return out
	}
	if got := gather(nil); len(got) != 0 {
		t.Errorf("a node that reports nothing: %v", got)
	}
	idle := gather(&announce.RecoveryReport{})
	if idle["copy_percent"] != 100 || idle["copy_seconds_left"] != 0 || idle["copy_partitions"] != 0 {
		t.Errorf("a node that copies nothing: %v", idle)
	}
	got := gather(&announce.RecoveryReport{
		Log:         announce.LogReport{Bytes: 1, Retained: 2, Limit: 3, Disk: 4, Throttled: []uint32{1, 2}},
		Copy:        &announce.CopyReport{Partitions: 5, Percent: 41, Seconds: -1, Throttled: true},
		Copied:      6,
		Scrub:       repair.ScrubStatus{Verified: 7, Bytes: 8, Findings: 9, OldestPassSeconds: 16, Overdue: true},
		Paths:       map[apply.Path]uint64{apply.PathCopy: 10},
		Quarantines: map[repair.Cause]uint64{repair.CauseBaseOffset: 11},
		Flushes:     12, FlushErrors: 13,
		Saved: 14, Unsaved: 1,
	})
	want := map[string]float64{"raft_log_bytes": 1, "raft_log_held_bytes": 2, "raft_log_limit_bytes": 3, "raft_disk_bytes": 4,
		"raft_groups_throttled": 2, "copy_partitions": 5, "copy_percent": 41, "copy_throttled": 1, "copy_seconds_left": -1, "copy_received_bytes_total": 6,
		"scrub_partitions_verified": 7, "scrub_read_bytes_total": 8, "scrub_findings_total": 9, "recoveries_total copy": 10,
		"scrub_oldest_pass_age_seconds": 16, "scrub_overdue": 1,
		"quarantines_total base-offset": 11, "broker_flushes_total": 12, "broker_flush_errors_total": 13, "unreplicated_records": 15}
	for name, v := range want {
		if got[name] != v {
			t.Errorf("%s is %v, want %v", name, got[name], v)
		}
	}
	if len(got) != len(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
