package check

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
)

// sagas are histories with one anomaly each, and near misses. Each begins with its settings.
var sagas = []struct {
	name  string
	kinds string // space-separated; empty: clean
	first Settings
	do    func(s *saga)
}{
	{"old records expire", "", tenS, func(s *saga) { s.fill(2); s.wait(10 * second); s.fill(1); s.leaderStarts(1, 2) }},
	{"a young record goes with them", "early", tenS, func(s *saga) { s.fill(2); s.wait(10 * second); s.fill(1); s.leaderStarts(1, 3) }},
	{"a record expires a second early", "early", tenS, func(s *saga) { s.fill(1); s.wait(9 * second); s.followerStarts(2, 1) }},
	{"a record is gone before it is acknowledged", "early", tenS, func(s *saga) { e := s.try(""); s.leaderStarts(1, 1); s.then(e, OK, 0) }},
	{"a record is missing in the middle", "early", tenS, func(s *saga) { s.fill(3); s.gives(2, 0, 2) }},
	{"a record is missing at the end of a scan", "early", tenS, func(s *saga) { s.fill(3); s.gives(2, 0, 1) }},
	{"a follower lacks the newest record", "", tenS, func(s *saga) { s.fill(3); s.read(2, false, Reading{End: 2}, 0, 1) }},
	{"and still does in the end", "lost", tenS, func(s *saga) { s.fill(3); s.read(2, true, Reading{End: 2, Final: true}, 0, 1) }},
	{"retention without the policy", "early", Settings{Compact: true, Age: second}, func(s *saga) { s.write("a"); s.wait(9 * second); s.leaderStarts(1, 1) }},

	{"the old retention deletes after it was raised", "early", tenS, func(s *saga) {
		s.fill(1)
		s.wait(4 * second)
		s.set(keepAll)
		s.wait(20 * second)
		s.followerStarts(3, 1)
	}},
	{"what it deleted before is seen later", "", tenS, func(s *saga) {
		s.fill(1)
		s.wait(10 * second)
		s.set(keepAll)
		s.wait(20 * second)
		s.leaderStarts(1, 1)
	}},
	{"it deletes until the change is acknowledged", "", tenS, func(s *saga) {
		s.fill(1)
		end := s.request(keepAll)
		s.wait(10 * second)
		end(Altered)
		s.leaderStarts(1, 1)
	}},
	{"it deletes after a change of unknown outcome", "", tenS, func(s *saga) {
		s.fill(1)
		s.request(keepAll)(Unsure)
		s.wait(10 * second)
		s.leaderStarts(1, 1)
	}},
	{"a purge of unknown outcome deletes", "", keepAll, func(s *saga) { s.fill(1); s.request(purge)(Unsure); s.wait(second); s.leaderStarts(1, 1) }},
	{"but not after the next change", "early", keepAll, func(s *saga) {
		s.request(purge)(Unsure)
		s.set(keepAll)
		s.fill(1)
		s.wait(5 * second)
		s.leaderStarts(1, 1)
	}},
	{"a purge without an answer overtakes the next change", "", keepAll, func(s *saga) {
		end := s.request(purge)
		s.set(keepAll)
		end(Altered)
		s.fill(1)
		s.wait(5 * second)
		s.leaderStarts(1, 1)
	}},
	{"a purge that is requested later excuses nothing", "early", keepAll, func(s *saga) { s.fill(1); s.wait(5 * second); s.leaderStarts(1, 1); s.set(purge) }},
	{"purged records return with another leader", "start-back returned", keepAll, func(s *saga) {
		s.fill(2)
		s.set(purge)
		s.wait(second)
		s.leaderStarts(1, 2)
		s.set(keepAll)
		s.leaderStarts(2, 0)
		s.read(2, true, Reading{End: 2}, 0, 1)
	}},

	{"the size limit remains", "", threeKept, func(s *saga) { s.fill(5); s.leaderStarts(1, 2) }},
	{"less than the size limit remains", "early", threeKept, func(s *saga) { s.fill(5); s.leaderStarts(1, 3) }},
	{"a record of unknown outcome makes up the size", "", threeKept, func(s *saga) { s.fill(5); s.then(s.try(""), Info, 0); s.leaderStarts(1, 3) }},
	{"a refused record does not", "early", threeKept, func(s *saga) { s.fill(5); s.then(s.try(""), Fail, 0); s.leaderStarts(1, 3) }},
	{"the old size limit counts later records", "early", threeKept, func(s *saga) { s.fill(3); s.set(keepAll); s.fill(3); s.leaderStarts(1, 1) }},

	{"DeleteRecords deletes", "", keepAll, func(s *saga) { s.fill(3); s.deleteRecords(2); s.leaderStarts(1, 2); s.finally(2, 2) }},
	{"it deletes too much", "early", keepAll, func(s *saga) { s.fill(3); s.deleteRecords(2); s.leaderStarts(1, 3) }},
	{"it deletes nothing", "start-back returned", keepAll, func(s *saga) { s.fill(2); s.deleteRecords(2); s.leaderStarts(1, 0); s.finally(2, 0, 1) }},
	{"without an answer it may delete later", "", keepAll, func(s *saga) {
		s.fill(2)
		s.row(Event{Kind: Delete, Offset: 2})
		s.leaderStarts(1, 0)
		s.leaderStarts(1, 2)
	}},
	{"a follower learns of it later", "", keepAll, func(s *saga) { s.fill(2); s.deleteRecords(2); s.followerStarts(2, 0); s.gives(2, 0, 1) }},
	{"a follower learns of it before the leader", "", keepAll, func(s *saga) {
		s.fill(2)
		s.row(Event{Kind: Delete, Offset: 2})
		s.followerStarts(2, 2)
		s.leaderStarts(1, 0)
	}},
	{"a follower forgets it", "start-back", keepAll, func(s *saga) { s.fill(2); s.deleteRecords(2); s.followerStarts(2, 2); s.followerStarts(2, 0) }},
	{"a follower serves below its own start", "returned", keepAll, func(s *saga) { s.fill(2); s.deleteRecords(2); s.followerStarts(2, 2); s.gives(2, 1) }},
	{"a start that was asked for before the deletion", "", keepAll, func(s *saga) {
		s.fill(2)
		s.row(Event{Kind: Look, By: "r"})
		s.deleteRecords(2)
		s.row(Event{Kind: Start, By: "r", Leading: true, Current: true})
	}},

	{"old records stay", "overdue", tenS, func(s *saga) { s.fill(2); s.wait(10 * second); s.row(Event{Kind: Due}); s.leaderStarts(1, 1) }},
	{"young records stay", "", tenS, func(s *saga) {
		s.fill(2)
		s.wait(10 * second)
		s.fill(1)
		s.row(Event{Kind: Due})
		s.leaderStarts(1, 2)
	}},
	{"a log stays too large", "overdue", threeKept, func(s *saga) { s.fill(19); s.row(Event{Kind: Due}); s.leaderStarts(1, 2) }},
	{"a log of merged batches is smaller than what was sent", "", threeKept, func(s *saga) { s.fill(9); s.row(Event{Kind: Due}); s.leaderStarts(1, 0) }},
	{"a log is cut in steps", "", threeKept, func(s *saga) { s.fill(19); s.row(Event{Kind: Due}); s.leaderStarts(1, 3) }},

	{"copies differ in overwritten values", "", compacted, func(s *saga) { s.write("a", "b", "a"); s.finally(1, 1, 2); s.finally(2, 0, 1, 2) }},
	{"a key's last value is missing", "early", compacted, func(s *saga) { s.write("a", "b", "a"); s.gives(1, 0, 1) }},
	{"a record of unknown outcome overwrites it", "", compacted, func(s *saga) { s.write("a"); s.then(s.try("a"), Info, 0); s.gives(1) }},
	{"a record that is refused later does not", "early", compacted, func(s *saga) {
		s.write("a")
		e := s.try("a")
		s.gives(1)
		s.then(e, Fail, 0)
		s.gives(1)
	}},
	{"compaction without the policy", "early", keepAll, func(s *saga) { s.write("a", "a"); s.gives(1, 1) }},
	{"compaction after the policy ended", "early", compacted, func(s *saga) { s.set(keepAll); s.write("a", "a"); s.gives(1, 1) }},
	{"compaction of what is older than the policy", "", keepAll, func(s *saga) { s.write("a", "a"); s.set(compacted); s.gives(1, 1) }},
	{"a tombstone is cleaned", "", compacted, func(s *saga) { s.write("a", "-a", "b"); s.wait(5 * second); s.finally(1, 2); s.finally(2, 0, 1, 2) }},
	{"a tombstone is cleaned early", "early", compacted, func(s *saga) { s.write("a", "-a", "b"); s.wait(4 * second); s.gives(1, 2) }},
	{"a deleted key returns", "key-returned", compacted, func(s *saga) { s.write("a", "-a", "b"); s.wait(5 * second); s.gives(3, 0, 2); s.gives(3, 0, 2) }},
	{"the cleaner overtakes a reader", "", compacted, func(s *saga) {
		s.write("a", "-a", "b")
		s.wait(5 * second)
		s.gives(3, 0, 2)
		s.gives(2, 0, 2)
		s.gives(3, 2)
	}},
	{"a follower has not got to the tombstone", "", compacted, func(s *saga) {
		s.write("a", "-a")
		s.read(3, false, Reading{End: 1}, 0)
		s.read(3, false, Reading{End: 1}, 0)
	}},
	{"a deleted key is written again", "", compacted, func(s *saga) { s.write("a", "-a", "a"); s.gives(3, 2); s.gives(3, 2) }},
	{"one copy missed a tombstone that nobody saw", "different", compacted, func(s *saga) {
		s.write("a")
		s.then(s.try("-a"), Info, 0)
		s.end++
		s.write("b")
		s.finally(1, 2)
		s.finally(3, 0, 2)
	}},
	{"copies end differently", "different", keepAll, func(s *saga) {
		s.fill(1)
		s.finally(1, 0)
		s.then(s.try(""), Seen, 1)
		s.end++
		s.finally(2, 0, 1)
	}},

	{"a refused record is read", "failed-visible", tenS, func(s *saga) { e := s.try(""); s.then(e, Fail, 0); s.then(e, Seen, 0) }},
	{"a record is read and then refused", "failed-visible", tenS, func(s *saga) { e := s.try(""); s.then(e, Seen, 0); s.then(e, Fail, 0) }},
	{"a record of unknown outcome is read", "", tenS, func(s *saga) { e := s.try(""); s.then(e, Info, 0); s.then(e, Seen, 0) }},
	{"a record is read at two offsets", "duplicate", tenS, func(s *saga) { e := s.try(""); s.then(e, OK, 0); s.then(e, Seen, 1) }},
	{"a tombstone is read with a value", "foreign", compacted, func(s *saga) { e := s.try("-a"); e.Tombstone = false; s.then(e, Seen, 0) }},
}

// TestSagas judges each history as it comes from a file.
func TestSagas(t *testing.T) {
	for _, c := range sagas {
		t.Run(c.name, func(t *testing.T) {
			s := new(saga)
			s.set(c.first)
			c.do(s)
			var file bytes.Buffer
			for _, e := range s.rows {
				if err := json.NewEncoder(&file).Encode(e); err != nil {
					t.Fatal(err)
				}
			}
			k := New(Need{})
			if err := ReadAll(&file, k); err != nil {
				t.Fatal(err)
			}
			r := k.Finish()
			got, want := slices.Sorted(maps.Keys(r.ByKind)), slices.Sorted(slices.Values(strings.Fields(c.kinds)))
			if !slices.Equal(got, want) {
				t.Errorf("found %v, want %v\n%s", got, want, r.String())
			}
		})
	}
}

// TestDeletionIsProven: each way to leave a log is counted by itself, and a run that lacks one
// does not pass.
func TestDeletionIsProven(t *testing.T) {
	s := new(saga)
	s.set(tenS)
	s.fill(3)
	s.deleteRecords(1)
	s.wait(10 * second)
	s.leaderStarts(1, 3)
	s.set(threeKept)
	s.fill(6)
	s.leaderStarts(1, 6)
	s.set(compacted)
	s.write("a", "b", "-b")
	s.row(Event{Kind: Backup, Node: 3})
	s.write("-a", "c", "-c", "d")
	s.row(Event{Kind: Restore, Node: 3}) // nothing is cleaned yet
	s.wait(5 * second)
	s.finally(1, 6, 7, 8, 15)
	s.row(Event{Kind: Restore, Node: 3})
	want := Deletion{Erased: 1, Expired: 2, Trimmed: 3, Compacted: 3, Cleaned: 3, Missed: 1, Changes: 3, Scans: 1}
	if r := s.judge(Need{Deletion: want}); r.Verdict() != Pass || r.Counts.Deletion != want {
		t.Errorf("want a pass with %s\n%s", want, r.String())
	}
	for _, more := range []Deletion{{Erased: 2}, {Expired: 3}, {Trimmed: 4}, {Compacted: 4}, {Cleaned: 4}, {Missed: 2}, {Merged: 1}, {Changes: 4}, {Scans: 2}} {
		if r := s.judge(Need{Deletion: more}); r.Verdict() != Unknown {
			t.Errorf("verdict %s, with a need of %s", r.Verdict(), more)
		}
	}
}

// TestDeletionDoubts: the end of a history must say what holds, and what is there.
func TestDeletionDoubts(t *testing.T) {
	for name, do := range map[string]func(s *saga){
		"not read in the end":   func(s *saga) { s.gives(1, 0) },
		"unknown last settings": func(s *saga) { s.request(keepAll)(Unsure); s.row(Event{Kind: Due}); s.finally(1, 0) },
		"an outcome of nothing": func(s *saga) { s.row(Event{Kind: Altered, Seq: 9}); s.finally(1, 0) },
	} {
		s := new(saga)
		s.set(tenS)
		s.fill(1)
		do(s)
		if r := s.judge(Need{}); r.Verdict() != Unknown {
			t.Errorf("%s: %s", name, r.String())
		}
	}
}
