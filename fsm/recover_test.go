package fsm

import (
	"slices"
	"testing"

	"lockstep/fsm/consumers"
)

// inTerm applies a command in an entry of a term, and checks that a snapshot of the state can be read.
func (m *machine) inTerm(term uint64, cmd Command) Result {
	m.t.Helper()
	results, err := m.ApplyInTerm(term, m.Index+1, EncodeEntry(0, []Command{cmd}))
	if err == nil {
		_, err = DecodeGroup(m.Encode())
	}
	if err != nil {
		m.t.Fatal(err)
	}
	return results[0]
}

// groupsBeyondTheEnd returns a catalog with a group of each type. All have reached offset 100 in the first two partitions of topic 1.
func groupsBeyondTheEnd(t *testing.T) *machine {
	m := generationsMachine(t)
	m.Catalog.FeatureLevel = FeatureLevel
	first, second := TP{Topic: 1}, TP{Topic: 1, Partition: 1}
	m.Catalog.entry.stateEpoch = m.StateEpoch()
	env := m.Catalog.consumersEnv(0)

	for _, tp := range []TP{first, second} {
		m.Catalog.Consumers.AdoptStartOffset(env, "share", consumers.StartOffset{TP: tp, Offset: 100})
		for _, group := range []string{"classic", "consumer"} {
			m.Catalog.Consumers.AdoptOffset(env, group, consumers.OffsetToCommit{TP: tp, Offset: 100, Metadata: "kept"})
		}
	}
	expect(t, m.inTerm(1, Binary(&consumers.BeginGeneration{Term: 1, Group: "classic", Number: 4, Roster: twoMembers()})), "")
	expect(t, m.inTerm(1, Binary(&consumers.UpdateMembers{Term: 1, Group: "consumer", Metadata: consumers.GroupMetadata{GroupEpoch: 4, AssignmentEpoch: 4},
		Changed: []consumers.ModernMember{{ID: "a", Epoch: 4}}})), "")
	return m
}

func recoverWithEnds(ends ...int64) Command {
	return Control(KindRecover, Recover{Number: 1, Reconcile: &Reconciliation{Ends: map[uint64][]int64{1: ends}}})
}

func TestRecoveryLowersOffsetsAndRemovesMembers(t *testing.T) {
	m := groupsBeyondTheEnd(t)
	m.ClockMs = 5000
	m.inTerm(2, recoverWithEnds(60, 150))

	groups := m.Catalog.Consumers.Groups
	for n, want := range []int64{60, 100} {
		tp := TP{Topic: 1, Partition: int32(n)}
		for _, name := range []string{"classic", "consumer"} {
			if got := groups[name].Offsets[tp]; got.Offset != want || got.Metadata != "kept" {
				t.Errorf("group %s has committed %+v in partition %d, want offset %d", name, got, n, want)
			}
		}
		if got := groups["share"].Shared[1].StartOf(tp.Partition).Offset; got != want {
			t.Errorf("the share group starts at %d in partition %d, want %d", got, n, want)
		}
	}

	for _, name := range []string{"classic", "consumer"} {
		if g := groups[name]; g.HasMembers() || g.LastMemberMs != 5000 {
			t.Errorf("group %s has members: %t, and had them at %d ms", name, g.HasMembers(), g.LastMemberMs)
		}
	}
	if generation, epoch := groups["classic"].Generation.Number, groups["consumer"].Members.GroupEpoch; generation < 1000 || epoch < 1000 {
		t.Errorf("generation %d and epoch %d may have been used by the lost entries", generation, epoch)
	}
}

// Logs of released builds must replay as before.
func TestRecoveryWithoutReconciliationKeepsGroups(t *testing.T) {
	m := groupsBeyondTheEnd(t)
	next := m.Catalog.NextProducer()
	m.inTerm(2, Control(KindRecover, Recover{Number: 1}))

	if g := m.Catalog.Consumers.Groups["classic"]; !g.HasMembers() || g.Offsets[TP{Topic: 1}].Offset != 100 || m.Catalog.NextProducer() != next {
		t.Errorf("the group is %+v, and the next producer id is %d", g, m.Catalog.NextProducer())
	}
}

func TestRecoveryForgetsLossesBeyondTheEnd(t *testing.T) {
	m := generationsMachine(t)
	m.Catalog.FeatureLevel = FeatureLevel
	tp := TP{Topic: 1}
	m.Catalog.Lost = LostRanges{{tp, 1, 0, 10}, {tp, 1, 50, 70}, {tp, 1, 80, 90}}
	m.Catalog.Topics[1].Losses = []Loss{{tp, 1, 80, 90}}
	m.inTerm(2, recoverWithEnds(60))

	if want := (LostRanges{{tp, 1, 0, 10}, {tp, 1, 50, 60}}); !slices.Equal(m.Catalog.Lost, want) {
		t.Errorf("the lost ranges are %v, want %v", m.Catalog.Lost, want)
	}
	if l, accepted := m.Catalog.Loss(tp); accepted {
		t.Errorf("the loss of %+v is still accepted, although new records get those offsets", l)
	}
}
