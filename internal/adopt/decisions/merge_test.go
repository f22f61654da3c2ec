package decisions

import (
	"context"
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

var billing = partlog.NewWriter(1).Producer

// committedUpTo returns a table's row for a producer that has committed every turn up to the last.
func committedUpTo(last int16, awaited map[string]map[int32]int16) map[int64]excerptProducer {
	var committed turns
	for turn := range last + 1 {
		committed = committed.with(turn)
	}
	return map[int64]excerptProducer{billing: {committed, "billing", []string{"shop"}, awaited}}
}

func TestAnyBrokersDecisionCommits(t *testing.T) {
	all := Excerpts{1: {Producers: committedUpTo(1, nil)}, 2: {Producers: committedUpTo(9, nil)}, 3: {}}
	for source := range all {
		table := all.Merge(source).Table()
		if !table.IsCommitted(partlog.Writer{Producer: billing, Turn: 9}) || table.IsCommitted(partlog.Writer{Producer: billing, Turn: 10}) {
			t.Errorf("the copy of node %d gets the decisions %v", source, all.Merge(source).Committed)
		}
	}
}

func TestOffsetsComeFromTheNewestTable(t *testing.T) {
	at := func(ms, offset int64) Excerpt {
		return Excerpt{Clock: EarlierClock{7, ms}, KafkaID: "t", Offsets: []fsm.AdoptedOffset{{Group: []byte("shop"), Offset: offset}}}
	}
	recreated, withoutClock := at(20, 1), at(0, 6)
	recreated.KafkaID = "another"
	withoutClock.Clock = EarlierClock{}

	for name, c := range map[string]struct {
		other Excerpt
		want  int64
	}{
		"it is newer":             {at(20, 6), 6},
		"the group was rewound":   {at(20, 1), 1},
		"it is older":             {at(5, 9), 5},
		"the clocks are equal":    {at(10, 6), 6},
		"its clock is unknown":    {withoutClock, 6},
		"it has another topic":    {recreated, 5},
		"it has deleted the rows": {Excerpt{Clock: EarlierClock{7, 20}}, 5},
	} {
		if got := (Excerpts{1: at(10, 5), 2: c.other}).Merge(1).Offsets; len(got) != 1 || got[0].Offset != c.want {
			t.Errorf("%s: got %+v, want the offset %d", name, got, c.want)
		}
	}

	if got := (Excerpts{1: {}, 2: at(10, 0), 3: at(20, 0), 4: at(20, 0)}).Newest([]int32{1, 2, 3, 4}); got != 3 {
		t.Errorf("the newest broker is that of node %d", got)
	}
}

func TestPartialTransactionsOfTheAdoptedCopy(t *testing.T) {
	logged := func(epoch int16, openFrom int64) []broker.Producer {
		return []broker.Producer{{ID: billing, Epoch: epoch, OpenFrom: openFrom}}
	}
	named := []Partial{{"billing", []string{"t/0"}, []string{"shop"}}}

	// The other broker has the marker of turn 2, so its table has forgotten the partition.
	other := Excerpt{Producers: committedUpTo(2, nil), Logged: logged(23, -1)}
	for name, c := range map[string]struct {
		source Excerpt
		want   []Partial
	}{
		"it has the marker":                    {Excerpt{Logged: logged(23, -1)}, nil},
		"it has the marker of a retry":         {Excerpt{Logged: logged(17, -1)}, nil},
		"it is in the next transaction":        {Excerpt{Logged: logged(24, 9)}, nil},
		"it lacks the marker":                  {Excerpt{Logged: logged(16, 9)}, named},
		"an interrupted adoption has ended it": {Excerpt{Logged: logged(16, -1)}, named},
		"it has only the previous transaction": {Excerpt{Logged: logged(15, -1)}, named},
		"it has nothing of the producer":       {Excerpt{}, named},
		"it was catching up":                   {Excerpt{Logged: logged(23, -1), HasUnlisted: true}, []Partial{{}}},
		"it has every acknowledged record":     {Excerpt{Logged: logged(16, 9), HadOneNode: true}, nil},
	} {
		if got := (Excerpts{1: c.source, 2: other}).FindPartial(1, "t"); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestPartialTransactionsOfALostTopic(t *testing.T) {
	all := Excerpts{1: {Producers: committedUpTo(2, map[string]map[int32]int16{"lost": {3: 2}}), Logged: []broker.Producer{{ID: billing, Epoch: 23, OpenFrom: -1}}}}
	want := []Partial{{"billing", []string{"lost/3"}, []string{"shop"}}}
	if got := all.FindPartialWithout("lost"); !reflect.DeepEqual(got, want) || !reflect.DeepEqual(all.AwaitedTopics(), []string{"lost"}) {
		t.Errorf("got %+v in the topics %q", got, all.AwaitedTopics())
	}
}

type rowsInMemory map[string][]byte

func (m rowsInMemory) ReadTable(context.Context, string) (map[string][]byte, error) { return m, nil }

func (m rowsInMemory) WriteRows(_ context.Context, _ string, rows []broker.Row) error {
	for _, row := range rows {
		m[row.Key] = row.Value
	}
	return nil
}

func TestEarlierClockOutlivesTheNewClustersWrites(t *testing.T) {
	const earlier, running = 7, 8
	rows := make(rowsInMemory)
	for _, written := range []clock{{earlier, 500}, {running, 900}} {
		rows[clockKey] = encode(&written)
		if got, err := KeepEarlierClock(t.Context(), rows, running); err != nil || got != (EarlierClock{earlier, 500}) {
			t.Errorf("after a write at %+v: got %+v, %v", written, got, err)
		}
	}
}

// Only other brokers have the topic, and this one may have the only record of its last commit.
func TestRowsStayWhileATopicWaitsOnAnyBroker(t *testing.T) {
	key := offsetKey{"shop", "t", 0}
	for _, waiting := range [][]string{{"t"}, nil} {
		w := &Writer{copy: newBrokerCopy()}
		w.copy.producers[billing] = &producer{Cluster: 7}
		w.copy.offsets[key] = &offset{Offset: 5}

		s := &sweep{began: time.Now(), cluster: 8, waiting: waiting, mayWait: waiting != nil}
		w.sweepProducers(s)
		w.deleteCopied(s, []offsetKey{key}, map[string][]broker.GroupOffset{"t": {{Offset: 5}}})
		if len(w.copy.producers) != len(waiting) || len(w.copy.offsets) != len(waiting) {
			t.Errorf("while %q wait, %d producers and %d offsets are left", waiting, len(w.copy.producers), len(w.copy.offsets))
		}
	}
}

func FuzzExcerpts(f *testing.F) {
	f.Add(encode(&Excerpts{1: {Producers: committedUpTo(2, map[string]map[int32]int16{"t": {0: 2}}), Logged: []broker.Producer{{ID: billing, Epoch: 16}}}}))
	f.Fuzz(func(t *testing.T, raw []byte) {
		var all Excerpts
		if json.Unmarshal(raw, &all) != nil {
			return
		}
		all.Merge(1).Table()
		for _, p := range all.FindPartial(1, "t") {
			if p.ID != "" && len(p.Partitions) == 0 {
				t.Fatalf("%+v is named without a partition", p)
			}
		}
	})
}
