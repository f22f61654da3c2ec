package restore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/kafkawire"
)

func TestQuickTopicsGoFirst(t *testing.T) {
	var got [][]string
	for _, pass := range quickestFirst([]Topic{{Name: "bytes", Bytes: 1 << 40}, {Name: "offsets", Bytes: 185, Fillers: 3e8}, {Name: "small", Bytes: 1 << 20},
		{Name: "medium", Bytes: 1 << 30}, {Name: "empty"}}, false) {
		got = append(got, namesOf(pass))
	}
	if want := "[[empty small] [medium offsets] [bytes]]"; fmt.Sprint(got) != want {
		t.Errorf("%v, want %s", got, want)
	}
}

func TestFillersAreCounted(t *testing.T) {
	s := &format.State{Topics: map[uint64]format.Topic{1: {}, 2: {Config: map[string]string{"cleanup.policy": "compact"}}},
		Partitions: map[format.TP]format.Partition{{Topic: 1}: {Start: 500}, {Topic: 1, Partition: 1}: {Start: 700}}}
	for want, topic := range map[int64]Topic{
		1200:       {ID: 1, Partitions: 2, Offsets: 10, Bytes: 1000},
		500 + 9000: {ID: 1, Partitions: 1, Offsets: 10_000, Bytes: 1000},
		900:        {ID: 2, Partitions: 1, Offsets: 900, Bytes: 1000},
	} {
		topic.Skipped = slices.Repeat([]int64{5}, int(topic.Partitions))
		if got := estimateEmptyOffsets(s, topic); got != want {
			t.Errorf("%+v has %d, want %d", topic, got, want)
		}
	}
}

func TestRulesAreSplitIntoSmallEntries(t *testing.T) {
	all, long := fsm.RestoreAccess{PlanRevision: 7}, strings.Repeat("\x01", 4000)
	for n := range 50 {
		all.ACLs = append(all.ACLs, kafkawire.ACL{Name: fmt.Sprint(long, n)})
		all.Quotas = append(all.Quotas, kafkawire.QuotaChange{Quota: kafkawire.Quota{User: fmt.Sprint(long, n)}})
		for mechanism := range int8(2) {
			all.Users = append(all.Users, fsm.EncryptedUser{User: kafkawire.User{Name: fmt.Sprint(long, long, n), Mechanism: mechanism + 1}})
		}
	}
	rules := 0
	for _, part := range splitIntoEntries(all) {
		size := fsm.Control(fsm.KindRestoreAccess, part).Size()
		rules += part.Len()
		if size > 4*rulesEntryBytes || len(part.Users)%2 != 0 || part.PlanRevision != 7 {
			t.Errorf("a part of %d bytes with %d credentials, since %d", size, len(part.Users), part.PlanRevision)
		}
	}
	if rules != all.Len() {
		t.Errorf("%d of %d rules", rules, all.Len())
	}
}

func TestOffsetsOfAnotherTypeOfGroupAreNamed(t *testing.T) {
	l := targetMetadata{isShareGroup: map[string]bool{"queue": true, "plain": false}}
	got := l.groupTypeConflicts("t", []fsm.AdoptedOffset{{Group: []byte("queue")}, {Group: []byte("queue"), Partition: 1}, {Group: []byte("plain")}, {Group: []byte("new"), Share: true}})
	if len(got) != 1 || !strings.HasPrefix(got[0], `consumer group "queue" gets no offsets of topic t, because the cluster has a share group`) {
		t.Errorf("%q", got)
	}
}

func TestPartitionsArePaddedRoundRobin(t *testing.T) {
	const start = 3*kafkawire.MaxFillerCount + 5
	s, logs := &format.State{Partitions: map[format.TP]format.Partition{}}, map[format.TP]*Log{}
	written := map[format.TP]int{}
	for n := range int32(3) {
		at := format.TP{Topic: 1, Partition: n}
		s.Partitions[at], written[at] = format.Partition{Start: start, End: start}, 0
		logs[at] = &Log{Append: func(partlog.Item) error {
			if written[at] > slices.Min(slices.Collect(maps.Values(written))) {
				return fmt.Errorf("partition %d is ahead: %v", n, written)
			}
			written[at]++
			return nil
		}}
	}
	if err := Replay(t.Context(), &archive.Archive{}, nil, s, logs, func(int64) {}); err != nil {
		t.Fatal(err)
	}
	for at, l := range logs {
		if l.End != start {
			t.Errorf("%v ends at offset %d", at, l.End)
		}
	}
}
