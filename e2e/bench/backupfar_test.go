//go:build e2e

package bench

import (
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// far has the store 50 ms away, and 25 MB/s in each connection. Few cores may not carry the load and the
// backup at once, so a full copy then shows what the uploader does alone.
func (b *backupBench) far() {
	const span, figure = 40 * time.Second, "A store 50 ms away"
	store := farStore(b.t, 50*time.Millisecond, 25e6)
	b.start(harness.ClusterOpts{Settings: store.With("backup.bytes_per_second=0")})
	ctx, load := b.t.Context(), report.Load{Partitions: 6, Producers: 4, Record: 10_000, Window: 2000, Rate: 5000}
	p := b.producers(ctx, b.newTopic(ctx, b.side, load.Partitions), load)
	defer p.close()
	random := make([]byte, 128<<20) // so much that an object has hardly a value twice
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	p.values = slices.Collect(slices.Chunk(random[:len(random)/load.Record*load.Record], load.Record))
	stored := func() (megabytes float64) {
		for _, point := range store.Points() {
			megabytes += float64(point.Size) / 1e6
		}
		return megabytes
	}
	n := b.c.Node(1)
	n.Must(b.t, "backup", "now")

	began, stop, worst := time.Now(), p.pace(ctx, 25), time.Duration(0)
	for ; time.Since(began) < span; harness.Pause(ctx, 250*time.Millisecond) {
		complete := store.Complete()
		worst = max(worst, time.Since(complete[len(complete)-1]))
	}
	written := float64(p.acked.Load()) * float64(load.Record) / 1e6 / time.Since(began).Seconds()
	stop()
	b.flush(ctx, p)
	rest := b.timed(func() { n.Must(b.t, "backup", "now") })
	before := stored()
	b.row(figure+", and records that do not compress", "keeps up with 50 MB/s",
		"%.0f MB/s are written, and %.0f MB/s uploaded; the last complete point is up to %.0f s old; all is stored %.0f s after the last write",
		written, before/time.Since(began).Seconds(), worst.Seconds(), rest.Seconds())

	b.c.WaitHealthyWithin(5 * time.Minute)
	full := b.timed(func() { n.Must(b.t, "backup", "now", "--full") })
	b.row(figure+": a full copy without producers", "≥ 50 MB/s", "%.0f MB/s, for %.0f MB", (stored()-before)/full.Seconds(), stored()-before)
}
