package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/export"
)

// The world has open and aborted transactions, and deletes records from the start of its logs.
func TestExportHasWhatWasCommittedAndNotDeleted(t *testing.T) {
	const topic = 1 // the id of the world's topic without compaction
	for seed := range uint64(12) {
		w := newWorld(t, seed)
		_, a := newMemoryStore()
		w.simulate(func(*testing.T) {
			u := newUploader(a, w)
			for range 6 {
				w.steps(40)
				w.purge(fsm.TP{Topic: topic, Partition: w.rng.Int32N(2)})
				w.catchUp(u)
				w.advanceTime(time.Second)
			}
		})

		var out strings.Builder
		selection := must(export.Select(t.Context(), a, archive.Selector{}, []string{"plain"}))
		must(selection.Run(t.Context(), a, must(export.NewFormatted(&out, `%p %o %k %s\n`)), func(export.Progress) {}))

		var got, want [2]string
		for line := range strings.Lines(out.String()) {
			got[line[0]-'0'] += line
		}
		for n := range want {
			tp := fsm.TP{Topic: topic, Partition: int32(n)}
			for _, r := range w.want(tp, w.logs[tp].start, selection.Points[0].Time.UnixMilli()) {
				want[n] += fmt.Sprintln(n, r.Offset, r.Key, r.Value)
			}
		}
		if got != want {
			t.Errorf("seed %d: the export has\n%q, want\n%q", seed, got, want)
		}
	}
}
