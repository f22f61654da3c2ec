package announce

import (
	"encoding/json"
	"math/rand/v2"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// throughRelease15 returns a report as it would arrive from a node of release 1.5.0 with the same replicas.
func throughRelease15(t *testing.T, rep GroupReport) (got GroupReport) {
	a := Announcement{Groups: []GroupReport{rep}}
	a.AddressTo(tableLevel - 1)
	var fields map[string]json.RawMessage
	convert(t, a.Groups[0], &fields)
	delete(fields, "table")
	convert(t, fields, &got)
	return got
}

func convert(t *testing.T, from, to any) {
	t.Helper()
	raw, err := json.Marshal(from)
	if err == nil {
		err = json.Unmarshal(raw, to)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestFieldsOfRelease15GrantNoMoreThanTheTable(t *testing.T) {
	r := rand.New(rand.NewPCG(54, 0))
	kinds := []replicastate.State{replicastate.Ready, replicastate.Behind, replicastate.Connecting, replicastate.Copying, replicastate.Refused,
		replicastate.Quarantined, replicastate.StuckConnecting}
	for range 200 {
		states := make(map[fsm.TP]replicastate.State)
		var offline []apply.PartitionStatus
		some := kinds[:1+r.IntN(len(kinds))]
		for n := range r.Int32N(4 * MaxReasons) {
			p := apply.PartitionStatus{TopicID: 1, Partition: n, State: some[r.IntN(len(some))]}
			states[p.TP()] = p.State
			if !p.State.IsServed() {
				if p.State.IsStuck() { // release 1.5.0 only counts these
					p.State = replicastate.Connecting
				}
				offline = append(offline, p)
			}
		}
		sent := replicastate.TableOf(kinds[r.IntN(2)], states)
		got := throughRelease15(t, GroupReport{Role: "follower", Table: sent, Reasons: WorstReasons(offline)}).Table
		if got.Damaged() < sent.Damaged() {
			t.Fatalf("%d replicas are damaged, and %d are read as such", sent.Damaged(), got.Damaged())
		}

		isExact := len(offline) < MaxReasons && sent.Others == replicastate.Ready && !sent.Any(replicastate.StuckConnecting)
		for tp, want := range states {
			is := got.State(tp)
			if is.IsServed() && !want.IsServed() || is.IsComplete() && !want.IsComplete() {
				t.Fatalf("%v is %s, and is read as %s", tp, want, is)
			}
			if want.IsDamaged() && !want.IsStuck() && !is.IsDamaged() {
				t.Fatalf("%v is %s, and is read as %s, which is not damaged", tp, want, is)
			}
			if isExact && is != want {
				t.Fatalf("%v is %s, and is read as %s although nothing is capped", tp, want, is)
			}
		}
	}
}

// The text is a report of release 1.5.0, without the fields that have not changed.
func TestReportOfRelease15IsRead(t *testing.T) {
	var rep GroupReport
	convert(t, json.RawMessage(`{"role":"leader","not_ready":[{"topic":1,"partition":0},{"topic":2,"partition":0}],"unsound":1,"creating":{"2":[0]},
		"troubled":[{"topic_id":1,"state":"attaching"},{"topic_id":2,"state":"opening"}],"missing":{"partitions":{"1":[0],"3":[0]}}}`), &rep)

	want := map[uint64]replicastate.State{1: replicastate.StuckConnecting, 2: replicastate.New, 3: replicastate.Behind, 4: replicastate.Ready}
	for topic, state := range want {
		if got := rep.Table.State(fsm.TP{Topic: topic}); got != state {
			t.Errorf("topic %d is %s, want %s", topic, got, state)
		}
	}
	if rep.Table.Unserved.Len() != 2 || !rep.Table.Creating.Has(fsm.TP{Topic: 2}) {
		t.Errorf("unserved: %v; being created: %v", rep.Table.Unserved, rep.Table.Creating)
	}
}

func TestUpgradedClusterSendsOnlyTheTable(t *testing.T) {
	a := Announcement{Groups: make([]GroupReport, 1)}
	a.AddressTo(tableLevel)
	var fields map[string]json.RawMessage
	convert(t, a.Groups[0], &fields)
	if fields["table"] == nil || fields["missing"] != nil {
		t.Errorf("it sends %s", fields)
	}
}
