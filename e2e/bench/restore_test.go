//go:build e2e

package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// restores backs a topic up into a directory, and restores it under a new name for each sample. No backup runs meanwhile.
func (b *bench) restores(row report.Row, from *storedTopic) {
	s, store := from.side, stores.Directory(b.t)
	defer b.restartWith(s, store.With("backup.bytes_per_second=0"))()

	ctx, cancel := context.WithTimeout(b.t.Context(), samplePatience)
	defer cancel()
	_, err := s.Cluster.Node(1).CLI(ctx, "backup", "now")
	b.must(err)
	b.restartNodes(s, func(n *harness.Node) { n.Settings = append(n.Settings, "backup.interval=0s") })

	b.takeTurns([]report.Row{row}, func(*side, report.Row) report.Sample { return b.restore(from) })
}

// restore takes the time from the command's start until clients are told each partition's end offset.
func (b *bench) restore(from *storedTopic) report.Sample {
	ctx, cancel := context.WithTimeout(b.t.Context(), copyPatience*b.span)
	defer cancel()
	s := from.side
	l, n := b.nameTopic(s, from.partitions), s.Cluster.Node(1)
	checkLoad := b.expectLoad(l, n.ID)
	b.spread(s)
	b.quiet(ctx)

	begin, profiled := time.Now(), b.profile(ctx, s, 4*b.span)
	out, err := n.CLI(ctx, "restore", "--topic", from.name, "--as", l.name, "--yes", "-o", "json")
	b.must(err)
	b.must(harness.WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) error { return l.served(ctx, from.ends) }))
	served := time.Now()
	checkLoad()
	b.awaitCopies(ctx, l, from.ends)

	var plan struct{ Seconds float64 }
	b.must(json.Unmarshal([]byte(out), &plan))
	sample := report.Sample{report.Wait: served.Sub(begin).Seconds(), report.Drain: time.Since(served).Seconds() * 1000,
		report.Peak: harness.Used(s.proxies()).Peak / (1 << 20)}
	sample.SetForecast(plan.Seconds, sample[report.Wait])

	profiled()
	b.must(l.drop(ctx))
	return sample
}

// served fails until the end offsets that the partitions' leaders give to clients have this sum.
func (l *topicLog) served(ctx context.Context, ends int64) error {
	c := l.side.Cluster
	leaders, err := harness.PartitionLeaders(ctx, c.Node(1), l.name, int32(l.partitions))
	if err != nil {
		return err
	}

	var sum int64
	for p, id := range leaders {
		end, err := harness.EndOffset(ctx, c.Node(id).KafkaAddr(), l.name, p)
		if err != nil {
			return err
		}
		sum += end
	}
	if sum != ends {
		return fmt.Errorf("the end offsets of %s add up to %d, want %d", l.name, sum, ends)
	}
	return nil
}
