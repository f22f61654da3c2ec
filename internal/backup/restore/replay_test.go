package restore

import (
	"fmt"
	"slices"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/kafkawire"
)

// Kafka never merges batches, so a batch for each sequence of surviving records would waste space permanently.
func TestSurvivorsStayOneBatchInFiles(t *testing.T) {
	var records []kafkawire.Record
	for _, key := range []byte("abacad") {
		records = append(records, kafkawire.Record{TimestampMs: 1000, Key: []byte{key}, Payload: []byte{2, key, 2, 'v', 0}})
	}
	b := kafkawire.Batch(must(kafkawire.AppendBatch(nil, 0, records, -1, -1, -1)))

	var got []string
	l := &Log{AllowGaps: true, lastRecords: &lastRecords{byKey: make(map[[16]byte]lastRecord)}, Append: func(it partlog.Item) error {
		batch := fmt.Sprintf("%d+%d:", it.Base, it.Count)
		err := kafkawire.VisitRecords(it.Batch, 1<<10, func(r kafkawire.Record) bool {
			batch += fmt.Sprintf(" %s@%d", r.Key, it.Base+int64(r.OffsetDelta))
			return true
		})
		got = append(got, batch)
		return err
	}}
	l.lastRecords.add(0, records)

	s := &format.State{Partitions: map[format.TP]format.Partition{{}: {End: 6}}}
	err := l.appendSection(format.Section{Batches: []kafkawire.Batch{b}}, runOf(s))
	if want := []string{"1+5: b@1 c@3 a@4 d@5"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, want %q: %v", got, want, err)
	}
}

// runOf returns what is restored of the state's only partition.
func runOf(s *format.State) (run archive.Run) {
	for _, runs := range archive.SourceOf(nil, s).Runs {
		run = runs[0]
	}
	return run
}
