package fsm

import (
	"slices"
	"testing"

	"lockstep/fsm/consumers"
	"lockstep/fsm/sharestate"
)

// inTerm applies commands, and returns the state after a snapshot.
func inTerm(t testing.TB, g *Group, want Verdict, cmds ...Command) *Group {
	t.Helper()
	for _, cmd := range cmds {
		if r, err := g.ApplyInTerm(3, g.Index+1, EncodeEntry(0, []Command{cmd})); err != nil || r[0].Verdict != want {
			t.Fatalf("kind %d: %+v, %v", cmd.Kind, r, err)
		}
	}
	return reload(t, g)
}

var (
	jobs     = TP{Topic: 1}
	jobsHead = sharestate.Head{Group: "s", TP: jobs, Term: 3}
	openJobs = Control(KindOpenAdopted, Open{Topic: 1, Name: "jobs", Total: 1, Partitions: []int32{0}, Adopted: &Adopted{Partitions: []AdoptedPartition{{End: 50}}}})
)

func TestQueuesFollowTheirPartition(t *testing.T) {
	open := Binary(&sharestate.Open{Head: jobsHead, Start: 10})
	g := inTerm(t, inTerm(t, NewGroup(1), Rejected, open), Done, openJobs)
	before := g.stateVersion()
	if _, err := g.Apply(g.Index+1, EncodeEntry(0, []Command{open})); err != nil || len(g.SharePartitions) > 0 {
		t.Fatalf("a state machine that follows only the logs has %v: %v", g.SharePartitions, err)
	}
	g = inTerm(t, g, Done, open, Control(KindLogStart, LogStart{TP: jobs, Offset: 15}), Binary(&sharestate.Update{Head: jobsHead, Runs: []sharestate.Run{{First: 15, End: 40, Count: sharestate.Done}}}),
		Control(KindTruncate, Truncate{TP: jobs, Index: 1, Offset: 30, Sequence: 30}))
	if q := g.SharePartitions.Get(jobsHead.Key); q.Start != 30 || q.Deleted != 5 || g.stateVersion() != sharesStateVersion {
		t.Errorf("%+v in version %d", q, g.stateVersion())
	}
	if g = inTerm(t, g, Done, Control(KindClose, Close{Topic: 1})); len(g.SharePartitions) > 0 || g.stateVersion() != before {
		t.Errorf("after the close: %v in version %d", g.SharePartitions, g.stateVersion())
	}
}

// sharesState has all that ShareLevel adds, after each of it was refused below.
func sharesState(t testing.TB) *Group {
	member := consumers.ModernMember{ID: "m", Epoch: 1, Target: []TP{jobs}}
	cmds := []Command{
		Control(KindAlterShareOffsets, consumers.AlterShareOffsets{Term: 3, Group: []byte("s"), Starts: []consumers.StartOffset{{TP: jobs, Offset: 7}}}),
		Binary(&consumers.UpdateMembers{Term: 3, Group: "joined", Type: consumers.ShareGroupUpdate, Metadata: consumers.GroupMetadata{GroupEpoch: 2, AssignmentEpoch: 2}, Changed: []consumers.ModernMember{member}}),
		Control(KindAlterGroupConfig, consumers.GroupConfig{Group: []byte("s"), Set: map[string]string{"a": "1", "b": "2"}}),
	}
	member.Classic = &consumers.Classic{SessionMs: 9, Protocols: []consumers.OfferedProtocol{{Name: "range", Metadata: []byte{1}}}}
	cmds = append(cmds, Binary(&consumers.UpdateMembers{Term: 3, Group: "c", Type: consumers.ClassicGroupUpgrade, Metadata: consumers.GroupMetadata{GroupEpoch: 1}, Changed: []consumers.ModernMember{member}}))
	g := inTerm(t, NewGroup(CatalogGroup), Done, Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: ShareLevel - 1, Seed: seedA}),
		Control(KindCreateTopic, CreateTopic{Name: "jobs", Partitions: 1, Groups: 1}), openJobs, Binary(&consumers.BeginGeneration{Term: 3, Group: "c", Number: 1, Roster: twoMembers()}))
	g = inTerm(t, inTerm(t, g, Rejected, cmds...), Done, Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: ShareLevel}))
	return inTerm(t, g, Done, append(cmds, Binary(&sharestate.Open{Head: jobsHead, Start: 7}), Binary(&sharestate.Update{Head: jobsHead, Runs: []sharestate.Run{{First: 9, End: 12, Count: 2}}}))...)
}

func TestShareGroupsInTheCatalog(t *testing.T) {
	g := sharesState(t)
	compareWithFile(t, g, "testdata/state-v13-shares.hex")
	g = inTerm(t, g, Done, Control(KindCreatePartitions, CreatePartitions{Topic: 1, Total: 2, Groups: 1}), Control(KindExpireOffsets, consumers.ExpireOffsets{}))
	for k, want := range map[sharestate.Key]int64{{Group: "s", TP: jobs}: 7, {Group: "joined", TP: jobs}: consumers.Undecided, {Group: "joined", TP: TP{Topic: 1, Partition: 1}}: 0} {
		if start, known := g.Catalog.Consumers.StartOf(k); !known || start.Offset != want || start.StateEpoch.Index == 0 {
			t.Errorf("%v begins at %+v, want %d", k, start, want)
		}
	}
	g = inTerm(t, g, Rejected, Binary(&consumers.BeginGeneration{Term: 3, Group: "s", Number: 9}), Binary(&consumers.UpdateMembers{Term: 3, Group: "s", Metadata: consumers.GroupMetadata{GroupEpoch: 9, AssignmentEpoch: 9}}))
	if g = inTerm(t, g, Done, Control(KindDeleteTopic, DeleteTopic{Topic: 1})); g.Catalog.Consumers.Shared("s") == nil || len(g.Catalog.Consumers.Shared("s")) > 0 {
		t.Errorf("without its topic the share group has %v", g.Catalog.Consumers.Shared("s"))
	}
	if g = inTerm(t, g, Done, Control(KindDeleteGroup, consumers.DeleteGroup{Group: []byte("s"), Epoch: 3})); len(g.Catalog.Consumers.Configs["s"]) != 2 {
		t.Error("the configs went with their group")
	}
}

func TestDeadLettersStayUntilTheyAreWritten(t *testing.T) {
	run := func(first, end int64, count int16) []sharestate.Run {
		return []sharestate.Run{{First: first, End: end, Count: count}}
	}
	reset := jobsHead
	reset.StateEpoch.Index++
	rejected := sharestate.DeadLetterCount(2, true)

	g := inTerm(t, NewGroup(1), Done, openJobs, Binary(&sharestate.Open{Head: jobsHead}),
		Binary(&sharestate.Update{Head: jobsHead, Runs: run(0, 9, sharestate.Done), DeadLetters: run(3, 9, rejected)}),
		Control(KindLogStart, LogStart{TP: jobs, Offset: 15}), Binary(&sharestate.Open{Head: reset}),
		Binary(&sharestate.Update{Head: reset, DeadLetters: run(3, 5, sharestate.Done)}))
	g = inTerm(t, g, Rejected, Binary(&sharestate.Drop{Head: reset}), Binary(&sharestate.Update{Head: reset, DeadLetters: run(50, 51, 1)}))
	if got := g.SharePartitions.Get(reset.Key).DeadLetters; !slices.Equal(got, run(5, 9, rejected)) || g.stateVersion() != deadLettersStateVersion {
		t.Errorf("%v in version %d", got, g.stateVersion())
	}

	inTerm(t, g, Done, Binary(&sharestate.Update{Head: reset, DeadLetters: run(5, 9, sharestate.Done)}), Binary(&sharestate.Drop{Head: reset}))
}
