package adopt

import (
	"encoding/hex"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/replica/offsetgap"
)

func TestFirstNewOffsetOnAnEarlierClustersBroker(t *testing.T) {
	alone := []standalone.Member{{ID: 1}}
	two := []standalone.Member{{ID: 1}, {ID: 2}}
	idleHour := offsetgap.Bound(0, time.Hour)
	for _, c := range []struct {
		name      string
		cluster   standalone.Cluster
		noted     *standalone.Topic
		committed int64
		otherEnd  int64
		scanned   float64
		skip      *int64
		want      int64
	}{
		{name: "the only broker", cluster: standalone.Cluster{Members: alone}, noted: &standalone.Topic{}, want: 100},
		{name: "its reservation", cluster: standalone.Cluster{Members: alone}, noted: &standalone.Topic{Reserved: []int64{5000}}, committed: 150, want: 5000},
		{name: "it was incomplete", cluster: standalone.Cluster{Members: alone, Incomplete: "is copying"}, noted: &standalone.Topic{},
			want: 100 + offsetgap.Bound(0, time.Hour+offsetgap.UnknownLoss)},
		{name: "1.5.0 noted no rate", cluster: standalone.Cluster{Members: two}, noted: &standalone.Topic{}, scanned: 1000,
			want: 100 + offsetgap.Bound(1000, time.Hour)},
		{name: "a group has read more", cluster: standalone.Cluster{Members: alone}, noted: &standalone.Topic{}, committed: 150, want: 150 + idleHour},
		{name: "one of two", cluster: standalone.Cluster{Members: two}, noted: &standalone.Topic{Rate: 1024, Reserved: []int64{5000}},
			want: 5000 + offsetgap.Bound(1024, time.Hour)},
		{name: "another broker has more", cluster: standalone.Cluster{Members: two}, noted: &standalone.Topic{}, otherEnd: 900, want: 900 + idleHour},
		{name: "nothing is noted", cluster: standalone.Cluster{Members: alone}, want: 100 + offsetgap.Bound(0, offsetgap.UnknownLoss)},
		{name: "the operator wants no gap", cluster: standalone.Cluster{Members: two}, noted: &standalone.Topic{}, skip: new(int64(0)), want: 100},
	} {
		synctest.Test(t, func(t *testing.T) {
			id := [16]byte{1}
			state := standalone.State{Cluster: c.cluster}
			state.Written = time.Now().Add(-time.Hour)
			if c.noted != nil {
				c.noted.UUID = hex.EncodeToString(id[:])
				state.Topics = map[string]standalone.Topic{"orders": *c.noted}
			}

			p := &adoptPlan{request: AdoptRequest{SkipOffsets: c.skip},
				copies: map[int32]foreigntopics.ForeignTopic{2: {Partitions: []foreigntopics.ForeignPartition{{End: c.otherEnd}}}},
				scan: &foreigntopics.Content{KnownAs: fsm.KnownAs{ID: id}, Rate: c.scanned, Partitions: []fsm.AdoptedPartition{{End: 100}},
					Offsets: []fsm.AdoptedOffset{{Offset: c.committed}}}}
			continueEarlier(state, nil, "orders", p.scan)
			p.settleGaps()
			if got := p.result.FirstNewOffsets; !slices.Equal(got, []int64{c.want}) || max(p.adopted().Partitions[0].ReservedEnd, 100) != c.want {
				t.Errorf("%s: the log %+v continues at %v, want %d", c.name, p.adopted().Partitions, got, c.want)
			}
		})
	}
}

func TestPlainBrokersTopicGetsNoGap(t *testing.T) {
	p := &adoptPlan{copies: map[int32]foreigntopics.ForeignTopic{2: {Partitions: []foreigntopics.ForeignPartition{{End: 900}}}},
		scan: &foreigntopics.Content{Partitions: []fsm.AdoptedPartition{{End: 100}}}}
	p.settleGaps()
	if got := p.adopted().Partitions[0]; got.ReservedEnd != 0 || p.result.Gap != 0 {
		t.Errorf("the log is adopted as %+v", got)
	}
}
