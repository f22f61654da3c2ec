package readopt

import (
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

const producer = fsm.ClientProducerBase

// committedLog returns a partition to which one producer has sent three batches of one record.
func committedLog(t *testing.T) *fsm.Partition {
	tp := fsm.TP{Topic: 1}
	commands := []fsm.Command{fsm.Control(fsm.KindOpen, fsm.Open{Topic: 1, Name: "t", Total: 1, Partitions: []int32{0}})}
	for sequence := range int32(3) {
		batch, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{Value: []byte("v")}}, producer, 0, sequence)
		if err != nil {
			t.Fatal(err)
		}
		commands = append(commands, fsm.AppendCommand(tp, batch))
	}
	g := fsm.NewGroup(1)
	if _, err := g.Apply(1, fsm.EncodeEntry(0, commands)); err != nil {
		t.Fatal(err)
	}
	return g.Partitions[tp]
}

func TestOnlyBatchesOnTheBrokerCountAsDuplicates(t *testing.T) {
	for name, test := range map[string]struct {
		acknowledged int64
		appended     []partlog.Header
		direct       []fsm.AdoptedBatch
		want         []int64
	}{
		"two batches never arrived":   {acknowledged: 1, want: []int64{0}},
		"one arrived at offset 7":     {acknowledged: 1, appended: []partlog.Header{{Base: 7, Count: 1, Sequence: 1}}, want: []int64{0, 7}},
		"the broker repeated a batch": {acknowledged: 1, appended: []partlog.Header{{Base: 1, Count: 1, Sequence: 0}}, want: []int64{0}},
		"an acknowledged one is lost": {acknowledged: 2},
		"it continued on the broker":  {acknowledged: 1, direct: []fsm.AdoptedBatch{{Producer: producer, Sequence: 1, Count: 1, Offset: 4}}, want: []int64{4}},
	} {
		p := partition{committed: committedLog(t), intact: 1, end: 8, acknowledged: test.acknowledged}
		var got []int64
		for _, b := range p.senders(p.shifted(test.appended), test.direct) {
			got = append(got, b.Offset)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: the batches at %v are remembered, want %v", name, got, test.want)
		}
	}
}

func TestLossesAndGaps(t *testing.T) {
	for name, test := range map[string]struct {
		p         partition
		start     int64
		lost, gap bool
	}{
		"unacknowledged entries are missing": {p: partition{intact: 5, end: 5, acknowledged: 5}},
		"the log is shorter":                 {p: partition{intact: 3, end: 3, acknowledged: 5}, lost: true, gap: true},
		"other records have their offsets":   {p: partition{intact: 3, end: 6, acknowledged: 5}, lost: true},
		"the missing records had expired":    {p: partition{acknowledged: 5}, start: 5, gap: true},
		"an earlier gap was not written":     {p: partition{intact: 5, end: 5, acknowledged: 5, hasGap: true}, gap: true},
	} {
		test.p.committed = &fsm.Partition{LogStart: test.start, NextOffset: 9}
		if _, lost := test.p.loss(); lost != test.lost || test.p.needsGap() != test.gap {
			t.Errorf("%s: loss %t, gap %t", name, lost, test.p.needsGap())
		}
	}
}

func TestDeletedRecordsStayHidden(t *testing.T) {
	log := fsm.AdoptedPartition{End: 9, HashPoints: []partlog.HashPoint{{Offset: 2}, {Offset: 9}}}
	raiseStart(&log, 4)
	if log.Start != 4 || len(log.HashPoints) != 1 {
		t.Errorf("got %+v", log)
	}
}

func TestReservedOffsetsStayReserved(t *testing.T) {
	p := partition{intact: 5, end: 5, acknowledged: 5, hasGap: true, committed: &fsm.Partition{NextOffset: 5, ReservedEnd: 1000}}
	if !p.needsGap() {
		t.Error("the topic that takes the place of this one would use the reserved offsets")
	}
}
