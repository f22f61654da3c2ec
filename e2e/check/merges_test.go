package check

import "testing"

// TestMergesAreProven: a run without merges, or without a repeat in one, does not pass. Other nodes
// and replays add nothing to the proof, and a restart takes nothing from it.
func TestMergesAreProven(t *testing.T) {
	count := func(node, group int, name string, value int64) Event {
		return Event{Kind: Counted, Node: node, Seq: group, Text: name, Offset: value}
	}
	proof := []Event{count(1, 0, MergedBatches, 10), count(1, 0, MergedRepeats, 2)}
	for _, c := range []struct {
		name string
		want Verdict
		rows []Event
	}{
		{"enough", Pass, proof},
		{"nothing counted", Unknown, nil},
		{"no repeats", Unknown, proof[:1]},
		{"groups add up", Pass, []Event{count(1, 0, MergedBatches, 5), count(2, 1, MergedBatches, 5), proof[1]}},
		{"nodes do not", Unknown, []Event{count(1, 0, MergedBatches, 5), count(2, 0, MergedBatches, 5), proof[1]}},
		{"nor does a replay", Unknown, []Event{count(1, 0, MergedBatches, 6), count(1, 0, MergedBatches, 0), count(1, 0, MergedBatches, 6), proof[1]}},
		{"a restart loses nothing", Pass, []Event{proof[0], proof[1], count(1, 0, MergedBatches, 1), count(1, 0, MergedRepeats, 0)}},
		{"an unknown counter", Unknown, []Event{proof[0], proof[1], count(1, 0, "splits", 1)}},
	} {
		s := base()
		s.add(c.rows...)
		s.end(four)
		k := New(Need{Merges: Merges{Batches: 10, Repeats: 2}})
		for _, e := range s.rows {
			k.Add(e)
		}
		if r := k.Finish(); r.Verdict() != c.want {
			t.Errorf("%s: want %s\n%s", c.name, c.want, r.String())
		}
	}
}
