package fsm

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"lockstep/fsm/consumers"
)

func epochUpdate(term uint64) *consumers.UpdateMembers {
	return &consumers.UpdateMembers{Term: term, Group: "g", Epochs: consumers.Epochs{Group: 3, Target: 2, Topics: 1 << 63}, Changed: []consumers.EpochMember{
		{ID: "a", Instance: "one", Rack: "r", ClientID: "app", ClientHost: "/127.0.0.1", RebalanceMs: 300_000, Assignor: "range",
			Topics: []string{"orders"}, Pattern: "o.*", Matches: []string{"orders"}, Epoch: 3, Previous: 2, Waits: true,
			Assigned: []TP{{Topic: 1, Partition: 0}, {Topic: 1, Partition: 2}}, Revoking: []TP{{Topic: 1, Partition: 1}}, Target: []TP{{Topic: 1, Partition: 0}}, SinceEpoch: []int32{2, 3, 1}},
		{ID: "b", Away: true},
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
	behind := &consumers.UpdateMembers{Term: 3, Group: "g", Epochs: consumers.Epochs{Group: 2, Target: 2}}
	for name, cmd := range map[string]Command{"decided before": Binary(epochUpdate(2)), "an epoch that is over": Binary(behind), "a generation": Binary(&begin)} {
		if r := m.in(3, cmd); r.Verdict != Rejected {
			t.Errorf("%s: %+v", name, r)
		}
	}
	gone := &consumers.UpdateMembers{Term: 3, Group: "g", Epochs: consumers.Epochs{Group: 4, Target: 2}, Removed: []string{"a", "b"}}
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
