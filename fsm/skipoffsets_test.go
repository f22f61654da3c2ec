package fsm

import (
	"math/rand/v2"
	"slices"
	"testing"

	"lockstep/fsm/consumers"
	"lockstep/fsm/partlog"
)

func skip(tp TP, fillers int64) Command {
	return Control(KindSkipOffsets, SkipOffsets{Gaps: []Gap{{TP: tp, Fillers: fillers}}})
}

// historyWithTopic returns a cluster whose topic has a partition in each group, and the first partition outside the catalog's group.
func historyWithTopic(t *testing.T) (h *history, tp TP, group uint32) {
	h = newHistory(t)
	id := h.submit(CatalogGroup, Control(KindCreateTopic, CreateTopic{Name: "t", Partitions: historyGroups, Groups: historyGroups})).Topic
	h.reconcileAll()
	tp = TP{Topic: id, Partition: int32(slices.Index(h.catalog().Topics[id].Groups, 1))}
	h.submit(1, Control(KindKeepSpans, KeepSpans{}))
	return h, tp, 1
}

// The log's hash covers the bytes of the fillers, so the file also shows that no build changes them.
func TestGapFormat(t *testing.T) {
	h, tp, group := historyWithTopic(t)
	h.submit(group, AppendCommand(tp, makeBatch(batchSpec{})), skip(tp, 2), AppendCommand(tp, makeBatch(batchSpec{})))

	g := h.groups[group]
	spans := g.Partitions[tp].Spans
	if len(spans) != 3 || spans[0].IsGap() || !spans[1].IsGap() || spans[2].IsGap() || spans[1].End-spans[0].End != 2*partlog.GapStep {
		t.Errorf("the spans are %+v, want one for the gap between two for the records", spans)
	}
	compareWithFile(t, g, "testdata/state-v18-gap.hex")
}

func TestGapIsRememberedWhenPartitionsAreAdded(t *testing.T) {
	h, tp, group := historyWithTopic(t)
	h.submit(group, skip(tp, 1))
	h.submit(CatalogGroup, Control(KindCreatePartitions, CreatePartitions{tp.Topic, 2 * historyGroups, historyGroups}))
	h.submit(CatalogGroup, Control(KindAlterTopicConfig, AlterTopicConfig{tp.Topic, h.catalog().Topics[tp.Topic].Revision, map[string]string{"a": "b"}}))
	h.reconcileAll()

	if o := h.groups[group].Topics[tp.Topic]; !o.HasGap || o.Total != 2*historyGroups || o.Config["a"] != "b" {
		t.Errorf("the topic is %+v", o)
	}
}

func TestGapOfAnImpossibleLengthIsRejected(t *testing.T) {
	h, tp, group := historyWithTopic(t)
	for _, fillers := range []int64{-1, 0, maxGapFillers + 1} {
		if r := h.submit(group, skip(tp, fillers)); r.Verdict != Rejected || h.ends()[tp] != 0 {
			t.Errorf("%d fillers: %+v, and the log ends at %d", fillers, r, h.ends()[tp])
		}
	}
}

// Whatever each of the survivor's logs has missed, no partition continues at an offset that the lost nodes have used. That includes
// the partitions which the survivor's group had not opened yet.
func TestRecoveryReusesNoOffset(t *testing.T) {
	unopened := 0
	for seed := range uint64(300) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		lost := newHistory(t)
		for range 80 {
			lost.step(rnd)
		}
		s := lost.survivor(rnd)
		had := s.ends()
		if rnd.IntN(3) == 0 {
			s.recoverWithGaps(1 + rnd.Uint32N(historyGroups)) // interrupted
		}
		s.recoverWithGaps(historyGroups)
		s.reconcileAll()
		s.checkAgreement()

		for tp, end := range s.ends() {
			if _, opened := had[tp]; !opened {
				unopened++
			}
			first := s.groups[s.catalog().Topics[tp.Topic].Groups[tp.Partition]].Partitions[tp].FirstNewOffset()
			if end != had[tp] || first != end+testGap || first < lost.ends()[tp] {
				t.Fatalf("seed %d: partition %s ends at %d, and continues at %d; the survivor was at %d, and the lost nodes at %d",
					seed, tp, end, first, had[tp], lost.ends()[tp])
			}
		}
	}
	if unopened == 0 {
		t.Error("no survivor was missing a partition")
	}
}

const testGap = 1000

func (h *history) recoverWithGaps(groups uint32) {
	plan := PlanRecovery(h.logged(), 0)
	gaps := make(map[TP]int64)
	for _, p := range plan.Partitions {
		if !p.HasGap {
			gaps[p.TP] = testGap
		}
	}
	plan.LeaveGaps(gaps)

	number := h.groups[CatalogGroup].Recovery + 1
	for group := range groups {
		h.submit(group, plan.Commands(group, number, 1)...)
	}
}

// Only the stored logs of 1.5.0 have such a Recover.
func TestConsumersAtTheEndContinueAfterTheGap(t *testing.T) {
	for end, want := range map[int64]int64{60: 1060, 100: 1100, 150: 100} { // the groups are at offset 100
		m := groupsBeyondTheEnd(t)
		m.inTerm(2, Control(KindRecover, Recover{Number: 1, Reconcile: &Reconciliation{
			Ends: map[uint64][]int64{1: {end}},
			Gaps: map[uint64][]int64{1: {1000}},
		}}))

		groups := m.Catalog.Consumers.Groups
		committed := groups["classic"].Offsets[TP{Topic: 1}].Offset
		start := groups["share"].Shared[1].StartOf(0).Offset
		if committed != want || start != want {
			t.Errorf("the log ends at %d: a consumer group continues at %d, and a share group at %d, want %d", end, committed, start, want)
		}
	}
}

func TestPlanKnowsHowAPartitionHasGrown(t *testing.T) {
	h, tp, group := historyWithTopic(t)
	g := h.groups[group]
	write := func(afterMs uint32, cmd Command) {
		if _, err := g.ApplyInTerm(1, g.Index+1, EncodeEntry(afterMs, []Command{cmd})); err != nil {
			t.Fatal(err)
		}
	}
	batch := makeBatch(batchSpec{})
	count := int64(batch.Count())
	write(0, AppendCommand(tp, batch))
	write(2000, skip(tp, 1))
	write(2000, AppendCommand(tp, batch))
	h.catalog().entry.stateEpoch = g.StateEpoch()
	h.catalog().Consumers.AdoptOffset(h.catalog().consumersEnv(0), "g", consumers.OffsetToCommit{TP: tp, Offset: 1 << 20})

	got := PlanRecovery(h.logged(), 0).Partitions[tp.Partition]
	if want := []Growth{{0, -2 * count}, {4000, -count}, {4000, 0}}; !slices.Equal(got.Growth, want) || got.Committed != 1<<20 {
		t.Errorf("the plan has %+v, want the growth %v without the gap", got, want)
	}

	// The records are deleted, and only a snapshot shows that they were written.
	snapshot := reload(t, g)
	write(1000, AppendCommand(tp, batch))
	write(0, Control(KindLogStart, LogStart{TP: tp, Offset: g.Partitions[tp].NextOffset}))
	logged := h.logged()
	logged[group].NoteState(snapshot)
	got = PlanRecovery(logged, 0).Partitions[tp.Partition]
	if want := []Growth{{4000, -count}, {5000, 0}}; !slices.Equal(got.Growth, want) {
		t.Errorf("after a deletion the growth is %v, want %v", got.Growth, want)
	}
}
