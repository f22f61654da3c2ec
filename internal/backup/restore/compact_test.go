package restore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/kafkawire"
)

// tombstones returns a producer's batch with a record for each letter. A dash has no key.
func tombstones(t *testing.T, base, producer int64, keys string) kafkawire.Batch {
	t.Helper()
	var records []kafkawire.Record
	for _, key := range []byte(keys) {
		payload := []byte{2, key, 1, 0}
		if key == '-' {
			payload = []byte{1, 1, 0}
		}
		records = append(records, kafkawire.Record{TimestampMs: 1, Payload: payload})
	}
	raw, err := kafkawire.AppendBatch(nil, 0, records, producer, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	binary.BigEndian.PutUint64(raw, uint64(base))
	b, _, err := kafkawire.ParseBatch(raw)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestCompactKeepsTheLastRecords(t *testing.T) {
	at := format.TP{Topic: 1}
	s := &format.State{Partitions: map[format.TP]format.Partition{at: {Start: 1, End: 13, Run: 1}}}
	sections := []format.Section{
		{TP: at, Run: 1, Batches: []kafkawire.Batch{tombstones(t, 0, 1, "zabc-ad"), tombstones(t, 7, 1, "ef")}},
		{TP: at, Run: 1, Batches: []kafkawire.Batch{tombstones(t, 10, 1, "b-bde")}},
	}
	if _, wanted := archive.SourceOf(nil, s).Run(at, 0); wanted {
		t.Error("a section of another run would be replayed")
	}
	replay := func(l *Log) {
		for _, section := range sections {
			if err := l.appendSection(section, runOf(s)); err != nil {
				t.Fatal(err)
			}
		}
	}
	last, keys := new(lastRecords), 0
	replay(last.indexingLog(&keys))
	want := map[int64]string{3: "c", 4: "", 5: "a", 6: "d", 7: "e", 8: "f", 11: "", 12: "b"}
	if bytes := int64(6*4 + 2*3 + len(want)*recordOverhead); last.bytes != bytes || keys != 6 {
		t.Errorf("%d keys and %d bytes, want 6 and %d", keys, last.bytes, bytes)
	}
	for from := range int64(13) { // the log end offset at which a crash has left the broker
		got, end := make(map[int64]string), from
		replay(&Log{End: from, lastRecords: last, Append: func(it partlog.Item) error {
			if it.Base != end {
				return fmt.Errorf("offset %d follows %d", it.Base, end)
			}
			if end = it.End(); it.Kind == partlog.Filler {
				return nil
			}
			return kafkawire.VisitRecords(it.Batch, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
				got[it.Base+int64(r.OffsetDelta)] = string(r.Key)
				return true
			})
		}})
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("from %d: %v, want %v", from, got, want)
		}
		delete(want, from)
	}
	keys = maxKeys
	if err := new(lastRecords).indexingLog(&keys).appendSection(sections[0], runOf(s)); !errors.Is(err, errTooManyKeys) {
		t.Errorf("beyond the limit: %v", err)
	}
}

func TestRefusalNamesCompactIfThatHelps(t *testing.T) {
	var got []bool
	for _, policy := range []string{"delete", "compact,delete"} {
		here := Target{FreeSpace: 100, Defaults: map[string]string{"cleanup.policy": policy}}
		p := &Plan{FreeSpace: here.FreeSpace, Topics: []Topic{{Bytes: 1000}}}
		if err := p.planCompaction(t.Context(), nil, nil, nil, here); err != nil {
			t.Fatal(err)
		}
		p.estimateCost(new(format.State), here)
		if !errors.Is(p.Refusal(), ErrTooLarge) {
			t.Fatal(p.Refusal())
		}
		got = append(got, strings.Contains(p.Refusal().Error(), "--compact"))
	}
	if !slices.Equal(got, []bool{false, true}) {
		t.Error(got)
	}
}
