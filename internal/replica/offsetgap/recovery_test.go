package offsetgap

import (
	"math"
	"reflect"
	"testing"
	"time"

	"lockstep/fsm"
)

var now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// steady returns a partition that has gained offsets at a rate for an hour, until its Raft log ended some time ago.
func steady(partition int32, perSecond int64, ago time.Duration) fsm.SurvivingPartition {
	return fsm.SurvivingPartition{TP: fsm.TP{Topic: 1, Partition: partition}, Topic: "orders", End: 5000, LastEntryMs: now.Add(-ago).UnixMilli(),
		Growth: []fsm.Growth{{Offsets: -3600 * perSecond}, {ClockMs: 3600_000}}}
}

func TestGapCoversTheLostOffsets(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(p *fsm.SurvivingPartition, r *Recovery)
		want   int64
	}{
		{"an idle partition", func(*fsm.SurvivingPartition, *Recovery) {}, 1_000_000},
		{"10,000 a second for nine minutes", func(p *fsm.SurvivingPartition, _ *Recovery) { *p = steady(0, 10_000, 9*time.Minute) }, 24_000_000},
		{"a log without a time", func(p *fsm.SurvivingPartition, _ *Recovery) {
			*p = steady(0, 100, 0)
			p.LastEntryMs = 0
		}, 4 * 100 * (86400 + 60)},
		{"a burst an hour ago", func(p *fsm.SurvivingPartition, _ *Recovery) {
			p.Growth = []fsm.Growth{{Offsets: -3_000_000}, {ClockMs: 5000}, {ClockMs: 3600_000}}
		}, 12_000_000},
		{"a committed offset beyond the end", func(p *fsm.SurvivingPartition, _ *Recovery) { p.Committed = 7_005_000 }, 8_000_000},
		{"a committed offset that no log has", func(p *fsm.SurvivingPartition, _ *Recovery) { p.Committed = math.MaxInt64 }, 1_000_000},
		{"an end in the backup", func(p *fsm.SurvivingPartition, r *Recovery) { r.BackupEnds = map[fsm.TP]int64{p.TP: 9_005_000} }, 10_000_000},
		{"a repeated recovery", func(p *fsm.SurvivingPartition, _ *Recovery) { p.HasGap = true }, 0},
		{"more than any gap", func(p *fsm.SurvivingPartition, r *Recovery) { r.BackupEnds = map[fsm.TP]int64{p.TP: math.MaxInt64} }, Max},
	} {
		r := Recovery{Until: now, Partitions: []fsm.SurvivingPartition{steady(0, 0, 0)}}
		c.change(&r.Partitions[0], &r)
		if got := r.Gaps()[fsm.TP{Topic: 1}]; got != c.want {
			t.Errorf("%s: the gap is %d, want %d", c.name, got, c.want)
		}
	}
}

func TestIdlePartitionGetsItsShareOfTheTopicsRate(t *testing.T) {
	r := Recovery{Until: now, Partitions: []fsm.SurvivingPartition{steady(0, 20_000, 9*time.Minute), steady(1, 0, 9*time.Minute)}}
	want := Plan{
		Topics:       []Topic{{Name: "orders", Ends: []int64{5000, 5000}, Gaps: []int64{48_234_496, 24_117_248}}}, // multiples of 2^18
		LostSeconds:  540,
		WriteSeconds: 15,
	}
	if got := r.Describe(r.Gaps()); !reflect.DeepEqual(got, want) {
		t.Errorf("the plan is %+v, want %+v", got, want)
	}
}
