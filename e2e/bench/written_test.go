//go:build e2e

package bench

import (
	"context"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// written is what a record adds to the writes of one machine's disk. What the device gets at rest is taken off: each idle
// broker syncs its metadata log twice a second. There is one sample.
func (b *bench) written(s *side, row report.Row) {
	const flushed, span = 7 * time.Second, 20 * time.Second // a node flushes a quiet broker after 5 s
	b.on(s, row.Load.Partitions, func(ctx context.Context, l *topicLog) {
		p := b.producers(ctx, l, row.Load)
		defer p.close()
		during := func() (bytes, records float64) {
			harness.Pause(ctx, flushed)
			syscall.Sync()

			dir := s.brokers()[0].Dir
			before, acked := diskBytes(dir), p.acked.Load()
			harness.Pause(ctx, span)
			return diskBytes(dir) - before, float64(p.acked.Load() - acked)
		}

		resting, _ := during()
		stop := p.pace(ctx, 1)
		loaded, records := during()
		stop()
		b.settle(ctx, p)

		sample := report.Sample{}
		sample.Set(report.RecordDisk, (loaded-resting)/1000/float64(s.Copies)/records)
		b.note(s, row, sample)
	})
}

// diskBytes returns what was written to the device of a directory, NaN if it has none. The processes' own counts would miss the
// file system's journal.
func diskBytes(dir string) float64 {
	const sectorsWritten, sector = 6, 512 // the kernel's Documentation/block/stat.rst

	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return math.NaN()
	}

	raw, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return math.NaN()
	}

	sectors, _ := strconv.ParseFloat(strings.Fields(string(raw))[sectorsWritten], 64)
	return sectors * sector
}
