package backup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"lockstep/configs"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
)

// released has stores that three nodes of that release wrote. They are never written again.
//
//   - plain is encrypted with the file key. TestStoreOfTheRelease says what it has.
//   - branches has no key, and one generation. Topic orders has one partition with 100 records "before the
//     cut". Node 1 was cut off, and node 2 stored 100 more, "during the cut", and then the topic's deletion.
//     Node 1 returned, and continued from its own last object: the newest point has only the topic other.
//     All 200 records must come back.
//   - drill has no key, and one folder. Generation 1 is the real cluster's. Its last point has the topic orders
//     with 10 records "before the drill" and 90 "after the drill". Generation 2 is of a copy of node 3 after
//     lockstep recover. It has only the first 10, and ends before generation 1 does. The operator must choose.
const released = "testdata/fd15d7a/"

// TestStoreOfTheRelease reads the stores of 0.4.0, 1.0.0 and 1.1.0, whose clusters were given the same writes.
func TestStoreOfTheRelease(t *testing.T) {
	for release, dir := range map[string]string{"0.4.0": released, "1.0.0": "testdata/678b96a/", "1.1.0": "testdata/36b4554/"} {
		t.Run(release, func(t *testing.T) { checkReleasedStore(t, dir) })
	}
}

func checkReleasedStore(t *testing.T, dir string) {
	a := must(archive.New(configs.Backup{To: dir + "plain", KeyFile: dir + "key"}))
	var got []string
	for _, g := range must(a.List(t.Context(), "")).Generations {
		for _, p := range g.Points {
			if !p.Complete { // the chain of the next point reads it
				continue
			}
			s, records, err := restored(t.Context(), a, must(g.Chain(p)))
			if err != nil || !s.Complete() {
				t.Fatalf("%s is not complete: %v", p, err)
			}
			got = append(got, fmt.Sprint("generation ", g.Number, describeReleased(t, s, records)))
		}
	}
	want := []string{
		"generation 1; orders map[retention.ms:-1]: 10 records, at {4 note}: 5 records, at {5 note}; gone map[]: 7 records, at {0 }",
		"generation 1; orders map[retention.ms:-1]: 20 records, at {4 note}: 5 records, at {5 note}",
		"generation 2; orders map[retention.ms:-1]: 20 records, at {4 note}: 5 records, at {5 note}",
		"generation 2; orders map[retention.ms:-1]: 20 records, at {18 note}: 15 records, at {12 note}",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the points are\n%q, want\n%q", got, want)
	}
}

// describeReleased checks each record, and gives each partition's count and the offset of the group billing.
func describeReleased(t *testing.T, s *format.State, records map[format.TP][]record) (text string) {
	for _, id := range slices.Sorted(maps.Keys(s.Topics)) {
		topic := s.Topics[id]
		text += fmt.Sprint("; ", topic.Name, " ", topic.Config)
		for p := range topic.Partitions {
			at := format.TP{Topic: id, Partition: p}
			for i, r := range records[at] {
				if want := (record{int64(i), fmt.Sprint("k", i), fmt.Sprint(topic.Name, " ", p, " ", i)}); r != want {
					t.Errorf("%v in place of %v", r, want)
				}
			}
			text += fmt.Sprintf(": %d records, at %v", len(records[at]), s.Offsets[format.GroupTP{Group: "billing", TP: at}])
		}
	}
	return text
}

func releasedRecords(t *testing.T, a *archive.Archive, w archive.Selector) int {
	t.Helper()
	c, err := a.Choose(t.Context(), w)
	if err != nil {
		t.Fatal(err)
	}
	_, records, err := restored(t.Context(), a, c.Chain)
	if err != nil {
		t.Fatal(err)
	}
	return len(records[format.TP{Topic: 1}])
}

func TestBranchesOfTheReleaseAreReadWhole(t *testing.T) {
	a := must(archive.New(configs.Backup{To: released + "branches", KeyFile: configs.NoKey}))
	if n := releasedRecords(t, a, archive.Selector{Topic: "orders"}); n != 200 {
		t.Errorf("%d of 200 records come back", n)
	}
	if r := must(a.Describe(t.Context(), "orders", "", "")); len(r.Topic.Events) != 2 || r.Warnings != nil {
		t.Errorf("%+v, %q", r.Topic, r.Warnings)
	}
}

func TestDrillOfTheReleaseNeedsAChoice(t *testing.T) {
	a := must(archive.New(configs.Backup{To: released + "drill", KeyFile: configs.NoKey}))
	for _, topic := range []string{"", "orders"} {
		_, err := a.Choose(t.Context(), archive.Selector{Topic: topic})
		diverged, ok := errors.AsType[*archive.DivergedError](err)
		if !ok {
			t.Fatalf("%q: %v", topic, err)
		}
		for branch, want := range map[string]int{archive.Branch(diverged.Last): 100, archive.Branch(diverged.Other): 10} {
			if n := releasedRecords(t, a, archive.Selector{Topic: topic, Branch: branch}); n != want {
				t.Errorf("%q on branch %s has %d records, want %d", topic, branch, n, want)
			}
		}
	}
}
