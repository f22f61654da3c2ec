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
		}, 1_000_000 + 4*100*86400},
		{"a burst an hour ago", func(p *fsm.SurvivingPartition, _ *Recovery) {
			p.Growth = []fsm.Growth{{Offsets: -3_000_000}, {ClockMs: 5000}, {ClockMs: 3600_000}}
		}, 3_000_000},
		{"a committed offset beyond the end", func(p *fsm.SurvivingPartition, _ *Recovery) { p.Committed = 7_005_000 }, 8_000_000},
		{"a committed offset that no log has", func(p *fsm.SurvivingPartition, _ *Recovery) { p.Committed = math.MaxInt64 }, 1_000_000},
		{"an end in the backup", func(p *fsm.SurvivingPartition, r *Recovery) { r.BackupEnds = map[fsm.TP]int64{p.TP: 9_005_000} }, 10_000_000},
		{"a repeated recovery", func(p *fsm.SurvivingPartition, _ *Recovery) { p.HasGap, p.ReservedEnd = true, 1_005_000 }, 1_000_000},
		{"an earlier reservation", func(p *fsm.SurvivingPartition, _ *Recovery) { p.ReservedEnd = 3_005_000 }, 4_000_000},
		{"more than any gap", func(p *fsm.SurvivingPartition, r *Recovery) { r.BackupEnds = map[fsm.TP]int64{p.TP: math.MaxInt64} }, fsm.MaxReservedOffsets},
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
		Topics: []Topic{{Name: "orders", Ends: []int64{5000, 5000}, Gaps: []int64{48_000_000, 24_000_000},
			FirstNewOffsets: []int64{48_005_000, 24_005_000}}},
		LostSeconds:  540,
		WriteSeconds: 15,
	}
	if got := r.Describe(r.Gaps()); !reflect.DeepEqual(got, want) {
		t.Errorf("the plan is %+v, want %+v", got, want)
	}
}

// The first recovered cluster took a burst of records, and was lost without a backup.
func TestSecondRecoveryEndsAboveTheFirst(t *testing.T) {
	for _, perSecond := range []int64{0, 1, 10, 100, 10_000} {
		for _, ago := range []time.Duration{0, time.Minute, 24 * time.Hour} {
			r := Recovery{Until: now, Partitions: []fsm.SurvivingPartition{steady(0, perSecond, ago)}}
			used := r.Gaps()[fsm.TP{Topic: 1}] + 500 + 15*perSecond
			r.Until = now.Add(15 * time.Second)
			if again := r.Gaps()[fsm.TP{Topic: 1}]; again < used {
				t.Errorf("%d a second until %v ago: the second gap has %d offsets, and the first cluster has used %d", perSecond, ago, again, used)
			}
		}
	}
}

func TestGapAfterABurstGrowsWithTheLostTime(t *testing.T) {
	const burst = 10_000_000
	p := steady(0, 0, 0)
	p.Growth = []fsm.Growth{{Offsets: -burst}, {ClockMs: 60_000}, {ClockMs: 5 * 3600_000}}

	used := int64(0)
	for lost := time.Duration(0); lost < time.Hour; lost += 5 * time.Minute {
		gap := Recovery{Until: now.Add(lost), Partitions: []fsm.SurvivingPartition{p}}.Gaps()[p.TP]
		if gap < used+burst {
			t.Fatalf("after %v the gap has %d offsets, but an earlier recovery and one more burst have used %d", lost, gap, used+burst)
		}
		used = gap
	}
}

func TestPlanShowsAnEarlierReservation(t *testing.T) {
	r := Recovery{Until: now, Partitions: []fsm.SurvivingPartition{{Topic: "orders", End: 10, ReservedEnd: 500}}}
	if got := r.Describe(r.SameGaps(0)).Topics[0]; got.Gaps[0] != 490 || got.FirstNewOffsets[0] != 500 {
		t.Errorf("the plan has %+v", got)
	}
}
