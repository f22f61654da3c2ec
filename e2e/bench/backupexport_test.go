//go:build e2e

package bench

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// lineCounter counts and discards a program's output.
type lineCounter int64

func (c *lineCounter) Write(p []byte) (int, error) {
	*c += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

// measured runs a program, and returns its time, its peak memory in MiB and the lines that it has printed.
func (b *backupBench) measured(program string, args ...string) (took time.Duration, peakMiB, lines int64) {
	var counter lineCounter
	var said strings.Builder
	// Linux adds the memory of the parent to a child's peak, so the parent must be small.
	usage := filepath.Join(b.t.TempDir(), "usage")
	cmd := exec.CommandContext(b.t.Context(), "time", append([]string{"--format", "%M", "--output", usage, program}, args...)...)
	cmd.Stdout = &counter
	cmd.Stderr = &said
	took = b.timed(func() {
		if err := cmd.Run(); err != nil {
			b.t.Fatalf("%s: %v\n%s", program, err, &said)
		}
	})

	text, err := os.ReadFile(usage)
	var peakKiB int64
	if _, unread := fmt.Sscan(string(text), &peakKiB); unread != nil {
		b.t.Fatalf("GNU time has written %q: %v", text, errors.Join(err, unread))
	}
	return took, peakKiB >> 10, int64(counter)
}

// export reads topics from the store, and with kcat directly from a broker. Both have their files in the page cache.
func (b *backupBench) export() {
	ctx, store := b.t.Context(), stores.Directory(b.t) // it is removed after the nodes have stopped
	b.start(harness.ClusterOpts{})
	sizes := []int{100, harness.EnvInt(b.t, "BENCH_MIB", 1024)}
	var topics []string
	for _, mib := range sizes {
		l := b.newTopic(ctx, b.side, report.LargeLoad.Partitions)
		b.fill(l, mib)
		topics = append(topics, l.name)
	}
	b.restart(store.With("backup.bytes_per_second=0")(nil))
	b.c.Node(1).Must(b.t, "backup", "now")

	for i, topic := range topics {
		export := []string{"backup", "export", topic}
		for _, setting := range store.Settings {
			export = append(export, "--set", setting)
		}
		kcat := []string{"-C", "-q", "-e", "-b", b.c.Node(1).Broker.Addr(), "-t", topic}

		for _, form := range []struct {
			name       string
			ours, kcat []string
		}{{"JSON", nil, []string{"-J"}}, {"values", []string{"-f", `%s\n`}, []string{"-f", `%s\n`}}} {
			took, peak, lines := b.measured(harness.LockstepBinary(b.t), append(export, form.ours...)...)
			kcatTook, kcatPeak, kcatLines := b.measured("kcat", append(kcat, form.kcat...)...)
			if lines != kcatLines || lines == 0 {
				b.t.Errorf("the export has %d lines, and kcat %d", lines, kcatLines)
			}
			b.row(fmt.Sprintf("An export of %d MiB as %s", sizes[i], form.name), "half of kcat's time", "%.1f s and %d MiB; kcat takes %.1f s and %d MiB",
				took.Seconds(), peak, kcatTook.Seconds(), kcatPeak)
		}
	}
}
