package restore

import (
	"context"
	"reflect"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
)

// spanWith returns a topic with one partition for each pair of a log start and end offset, and the groups' offsets in partition 0.
func spanWith(id uint64, offsets map[format.Bytes]int64, logs ...[2]int64) *archive.Span {
	s := &format.State{Topics: map[uint64]format.Topic{id: {Name: "t", Partitions: int32(len(logs))}},
		Partitions: make(map[format.TP]format.Partition), Offsets: make(map[format.GroupTP]format.Offset)}
	for n, log := range logs {
		s.Partitions[format.TP{Topic: id, Partition: int32(n)}] = format.Partition{Start: log[0], End: log[1], FullyStored: true}
	}
	for group, offset := range offsets {
		s.Offsets[format.GroupTP{Group: group, Topic: id}] = format.Offset{Offset: offset}
	}
	return archive.SpanOf(nil, s, id)
}

func offsetsIn(m *merged, partition int32) map[string]int64 {
	all := make(map[string]int64)
	for at, o := range m.state.Offsets {
		if at.Partition == partition {
			all[string(at.Group)] = o.Offset
		}
	}
	return all
}

func TestRecreatedTopicFollowsTheDeletedOne(t *testing.T) {
	old := spanWith(1, map[format.Bytes]int64{"behind": 60, "done": 100, "stopped": 100}, [2]int64{10, 100}, [2]int64{0, 7})
	recreated := spanWith(2, map[format.Bytes]int64{"behind": 20, "done": 100, "new": 5}, [2]int64{0, 30})
	m := mergeSpans(old.Last, []*archive.Span{old, recreated}, &Merge{FirstFree: []int64{110, 9}})

	want := MergeSummary{Returning: 97, Kept: 30, Moves: []Move{{Partition: 0, First: 0, Last: 29, To: 110}},
		Repeats: []Repeat{{"done", 30}, {"behind", 20}, {"new", 5}, {"stopped", 0}}, GroupsAreBehind: true}
	if !reflect.DeepEqual(m.summary, want) {
		t.Errorf("got %+v, want %+v", m.summary, want)
	}
	if got := offsetsIn(m, 0); !reflect.DeepEqual(got, map[string]int64{"behind": 60, "done": 110, "stopped": 110, "new": 10}) {
		t.Errorf("the groups continue at %v", got)
	}
	if got := offsetsIn(m, 1); !reflect.DeepEqual(got, map[string]int64{"behind": 0, "done": 0, "stopped": 0, "new": 0}) {
		t.Errorf("in a partition without their offsets, the groups continue at %v", got)
	}
	if end := m.state.Partitions[format.TP{Topic: 1}].End; end != 140 || !reflect.DeepEqual(m.skipped, []int64{0, 2}) {
		t.Errorf("the log ends at %d, and the gaps are %v", end, m.skipped)
	}
}

func TestNoRecordMovesDown(t *testing.T) {
	old := spanWith(1, nil, [2]int64{0, 10})
	recreated := spanWith(2, nil, [2]int64{500, 600}, [2]int64{40, 40})
	m := mergeSpans(old.Last, []*archive.Span{old, recreated}, &Merge{FirstFree: []int64{10}})
	if want := []Move{{First: 500, Last: 599, To: 500}}; !reflect.DeepEqual(m.summary.Moves, want) || !reflect.DeepEqual(m.skipped, []int64{0, 0}) {
		t.Errorf("the moves are %+v, and the gaps %v", m.summary.Moves, m.skipped)
	}
	if end := m.state.Partitions[format.TP{Topic: 1, Partition: 1}].End; end != 40 {
		t.Errorf("the emptied partition ends at %d", end)
	}
}

func TestRecordsMoveAsPlannedAfterTheLogStartHasAdvanced(t *testing.T) {
	p := &Plan{Topics: make([]Topic, 1), Merge: &Merge{FirstFree: []int64{10, 10}}}
	merge := func(logs ...[2]int64) *merged {
		old := spanWith(1, nil, [2]int64{0, 10}, [2]int64{0, 10})
		return mergeSpans(old.Last, []*archive.Span{old, spanWith(2, nil, logs...)}, p.Merge)
	}
	p.adoptMerged(merge([2]int64{0, 8}, [2]int64{0, 5}))
	m := merge([2]int64{6, 9}, [2]int64{5, 5})

	if want := []Move{{First: 6, Last: 8, To: 16}}; !reflect.DeepEqual(m.summary.Moves, want) {
		t.Errorf("the moves are %+v", m.summary.Moves)
	}
	if end := m.state.Partitions[format.TP{Topic: 1, Partition: 1}].End; end != 15 {
		t.Errorf("the emptied partition ends at %d", end)
	}
}

func TestOnlyOvertakenGroupsGoBack(t *testing.T) {
	span := spanWith(1, map[format.Bytes]int64{"overtaken": 95, "current": 90}, [2]int64{80, 100})
	span.Starts[0] = 10
	span.Overtaken = map[archive.Position]int64{{Group: "overtaken"}: 30}
	m := mergeSpans(span.Last, []*archive.Span{span}, new(Merge))

	want := MergeSummary{Returning: 70, Kept: 20, Repeats: []Repeat{{"overtaken", 65}, {"current", 0}}, GroupsAreBehind: true}
	if got := offsetsIn(m, 0); !reflect.DeepEqual(got, map[string]int64{"overtaken": 30, "current": 90}) || !reflect.DeepEqual(m.summary, want) {
		t.Errorf("the groups continue at %v, with %+v", got, m.summary)
	}
}

func TestGroupIsBehindUntilItHasReadWhatReturnsOrMoves(t *testing.T) {
	trimmed := spanWith(1, map[format.Bytes]int64{"current": 80}, [2]int64{80, 100})
	trimmed.Starts[0] = 10
	trimmed.Overtaken = map[archive.Position]int64{}
	deleted := spanWith(1, map[format.Bytes]int64{"done": 100}, [2]int64{10, 100})
	deleted.Last.ShareOffsets = map[format.GroupTP]int64{{Group: "queue", Topic: 1}: 10} // a share group follows the log start offset

	for name, c := range map[string]struct {
		spans  []*archive.Span
		behind bool
	}{
		"trimmed":                {[]*archive.Span{trimmed}, false},
		"recreated and empty":    {[]*archive.Span{deleted, spanWith(2, nil, [2]int64{0, 0})}, false},
		"recreated with records": {[]*archive.Span{deleted, spanWith(2, nil, [2]int64{0, 30})}, true},
	} {
		if m := mergeSpans(c.spans[0].Last, c.spans, &Merge{FirstFree: []int64{100}}); m.summary.GroupsAreBehind != c.behind {
			t.Errorf("%s: the groups continue at %v, and behind is not %t", name, offsetsIn(m, 0), c.behind)
		}
	}
}

func TestOnePartitionMayHaveAllBytesOfATopic(t *testing.T) {
	for limit, want := range map[string]bool{"999": true, "1000": false, "-1": false} {
		topic := &Topic{Partitions: 6, Bytes: 1000, Config: map[string]string{"cleanup.policy": "delete", "retention.bytes": limit}}
		if got := topic.mayExpire(t.Context(), nil, sample{}, Target{}); got != want {
			t.Errorf("with retention.bytes=%s, mayExpire is %t", limit, got)
		}
	}
}

func TestRecordsOfUnknownAgeMayExpire(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel() // so the frame cannot be read
	for limit, want := range map[string]bool{"1000": true, "-1": false} {
		topic := &Topic{Config: map[string]string{"cleanup.policy": "delete", "retention.ms": limit}}
		if got := topic.mayExpire(ended, new(archive.Archive), sample{bytes: 1}, Target{}); got != want {
			t.Errorf("with retention.ms=%s, mayExpire is %t", limit, got)
		}
	}
}

func TestOffsetsBetweenMergedLogsNeedFillers(t *testing.T) {
	old := spanWith(1, nil, [2]int64{4, 10}, [2]int64{0, 10})
	recreated := spanWith(2, nil, [2]int64{500, 600}, [2]int64{9000, 9000})
	p := &Plan{Topics: []Topic{{ID: 1, Bytes: 1 << 20}}, Merge: &Merge{FirstFree: []int64{500, 9000}}}
	p.OffsetGap.Final = 490 + 8990
	m := mergeSpans(old.Last, []*archive.Span{old, recreated}, p.Merge)
	p.adoptMerged(m)

	p.estimateCost(m.state, Target{FreeSpace: -1})
	if got := p.Topics[0]; got.Fillers != 4+490+8990 || got.FileFillers != 490+8990 {
		t.Errorf("the plan has %d fillers, and %d in segment files", got.Fillers, got.FileFillers)
	}
	if want := 1<<20 + p.Topics[0].Fillers/fillerOffsetsPerByte; p.Space != want || p.OffsetGap.Seconds != 0 {
		t.Errorf("the gap counts again: the plan needs %d bytes, not %d, and %g s later", p.Space, want, p.OffsetGap.Seconds)
	}
}

func TestRepeatedRestoreKeepsItsSourcesInAnotherFolder(t *testing.T) {
	first := format.Name{Generation: &format.Generation{ClusterFolder: format.ClusterFolder("shop", 1), Number: 1, ID: 1}}.Next(time.UnixMilli(1000), true)
	later := first.Next(time.UnixMilli(2000), true).String()
	sources := []fsm.RestoreSource{{Topic: 1, First: first.String(), Last: first.String()}, {Topic: 2, First: later, Last: later}}

	m := newMerge(first, 1, Target{Folder: "after a recovery", name: nameState{unfinished: sources, kafkaID: [16]byte{7}}})
	if m == nil || !reflect.DeepEqual(m.Sources, sources) || m.KafkaID != [16]byte{7} {
		t.Errorf("got %+v", m)
	}
}

func TestConfigsOfATopicThatWasNeverDeleted(t *testing.T) {
	p := &Plan{Merge: &Merge{Sources: []fsm.RestoreSource{{First: "a", Last: "b"}}}}
	topic := &Topic{Config: map[string]string{"retention.ms": "1000", "retention.bytes": "900", "max.message.bytes": "1"}}
	p.mergeConfigs(topic, map[string]string{"retention.bytes": "5", "max.message.bytes": "2000", "cleanup.policy": "compact"},
		map[string]string{"retention.ms": "604800000"})
	if want := map[string]string{"retention.bytes": "900", "max.message.bytes": "2000"}; !reflect.DeepEqual(topic.Config, want) || len(p.Warnings) != 1 {
		t.Errorf("the configs are %v, with the warnings %q", topic.Config, p.Warnings)
	}
}
