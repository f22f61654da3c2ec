package fsm

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"lockstep/fsm/consumers"
)

func epochUpdate(term uint64) *consumers.UpdateMembers {
	return &consumers.UpdateMembers{Term: term, Group: "g", Metadata: consumers.GroupMetadata{GroupEpoch: 3, AssignmentEpoch: 2, TopicsHash: 1 << 63}, Changed: []consumers.ModernMember{
		{ID: "a", Instance: "one", Rack: "r", ClientID: "app", ClientHost: "/127.0.0.1", RebalanceMs: 300_000, Assignor: "range",
			Topics: []string{"orders"}, Pattern: "o.*", MatchedTopics: []string{"orders"}, Epoch: 3, PreviousEpoch: 2, AwaitsPartitions: true,
			Assigned: []TP{{Topic: 1, Partition: 0}, {Topic: 1, Partition: 2}}, Revoking: []TP{{Topic: 1, Partition: 1}}, Target: []TP{{Topic: 1, Partition: 0}}, AssignedEpochs: []int32{2, 3, 1}},
		{ID: "b", LeftTemporarily: true},
	}}
}

func TestEpochMembersAreKept(t *testing.T) {
	m := generationsMachine(t)
	if r := m.in(3, Binary(epochUpdate(3))); r.Verdict != Rejected || len(m.Catalog.Consumers.Groups) != 0 {
		t.Errorf("below its level: %+v", r)
	}
	m.Catalog.FeatureLevel = ConsumerProtocolLevel
	update := epochUpdate(3)
	if r := m.in(3, Binary(update)); r.Verdict != Done {
		t.Fatalf("%+v", r)
	}
	if all, err := m.Catalog.Consumers.Groups["g"].Members.All(); err != nil || !reflect.DeepEqual(all, update.Changed) {
		t.Errorf("%+v %v", all, err)
	}
	begin := consumers.BeginGeneration{Term: 3, Group: "g", Number: 9, Roster: twoMembers()}
	behind := &consumers.UpdateMembers{Term: 3, Group: "g", Metadata: consumers.GroupMetadata{GroupEpoch: 2, AssignmentEpoch: 2}}
	for name, cmd := range map[string]Command{"decided before": Binary(epochUpdate(2)), "an epoch that is over": Binary(behind), "a generation": Binary(&begin)} {
		if r := m.in(3, cmd); r.Verdict != Rejected {
			t.Errorf("%s: %+v", name, r)
		}
	}
	gone := &consumers.UpdateMembers{Term: 3, Group: "g", Metadata: consumers.GroupMetadata{GroupEpoch: 4, AssignmentEpoch: 2}, Removed: []string{"a", "b"}}
	if r := m.in(3, Binary(gone)); r.Verdict != Done || m.Catalog.Consumers.Groups["g"].HasMembers() {
		t.Errorf("the last members leave: %+v", r)
	}
	if r := m.in(3, Binary(&begin)); r.Verdict != Done || m.Catalog.Consumers.Groups["g"].Members != nil {
		t.Errorf("members of the classic protocol come: %+v", r)
	}
	if r := m.in(3, Binary(epochUpdate(3))); r.Verdict != Rejected {
		t.Errorf("members of the other protocol beside them: %+v", r)
	}
}

func FuzzDecodeUpdateMembers(f *testing.F) {
	f.Add(Binary(epochUpdate(3)).Body)
	f.Add(bytes.Repeat([]byte{0xff}, 40))
	f.Fuzz(func(t *testing.T, body []byte) {
		args, err := decoders[KindUpdateMembers](body)
		if err != nil {
			if !errors.Is(err, ErrCorruptEntry) {
				t.Fatalf("error %v", err)
			}
			return
		}
		if again := Binary(args.(*consumers.UpdateMembers)); !bytes.Equal(again.Body, body) {
			t.Fatalf("%x comes out as %x", body, again.Body)
		}
	})
}
