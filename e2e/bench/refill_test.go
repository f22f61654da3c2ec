//go:build e2e

package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

const (
	// wipedMachine loses its broker's disk.
	wipedMachine = 3
	// refillRounds is the most: each takes a broker's restart.
	refillRounds = 3
)

// refills alternates the sides, each with one topic that stays for all samples.
func (b *bench) refills(rows []report.Row) {
	keys, kept := b.sidesOf(rows...), map[string]*producers{}
	ctx := b.t.Context()
	for _, key := range keys {
		s := b.wake(key)
		for load, l := range s.backlogs { // they would be copied too
			b.must(l.drop(ctx))
			delete(s.backlogs, load)
		}
		load := report.LargeLoad
		p := b.producers(ctx, b.newTopic(ctx, s, load.Partitions), load)
		p.flood(ctx, samplePatience, b.run.Span*report.RefillMiBPerSecond<<20/load.Record/load.Producers)
		b.settle(ctx, p)
		p.close()
		if s.Cluster != nil { // else its own Raft log would refill the broker
			harness.WaitFor(b.t, "the checkpoints to pass the records", samplePatience, func(context.Context) error {
				if held := harness.Metric(b.t, s.Cluster.Node(wipedMachine), "lockstep_raft_log_held_bytes"); held > 32<<20 {
					return fmt.Errorf("the Raft logs hold %.0f bytes for the broker", held)
				}
				return nil
			})
		}
		kept[key] = p
	}
	for round := range min(b.run.Rounds, refillRounds) {
		for _, key := range inTurn(keys, round) {
			s := b.wake(key)
			for _, row := range rows {
				b.profileAs(s, row)
				b.note(s, row, b.refill(row, kept[key]))
			}
		}
	}
	for _, key := range keys {
		b.wake(key)
		b.must(kept[key].log.drop(ctx))
	}
}

// refill stops a broker, and starts it on an empty disk. The clock starts when it serves or has a
// folder of the topic, and stops when it is in sync. The row's clients write to another topic.
func (b *bench) refill(row report.Row, filled *producers) (sample report.Sample) {
	l, s := filled.log, filled.log.side
	b.on(s, row.Load.Partitions, func(ctx context.Context, other *topicLog) {
		p := b.producers(ctx, other, row.Load)
		defer p.close()
		broker := s.brokers()[wipedMachine-1]
		broker.Stop(b.t)
		b.must(os.RemoveAll(broker.DataDir()))
		b.must(broker.Format(ctx))
		b.quiet(ctx)
		stop := func() {}
		if row.Load.Rate > 0 {
			stop = sync.OnceFunc(p.pace(ctx, 1))
			defer stop()
		}
		b.must(broker.Spawn())
		b.must(l.awaitStart(ctx, broker))
		p.lat.Reset()
		begin, profiled := time.Now(), b.profile(ctx, s, 4*b.span)
		b.must(harness.WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) error { return l.refilled(ctx, filled.acked.Load()) }))
		seconds := time.Since(begin).Seconds()
		stop()
		b.flush(ctx, p)
		sample = report.Sample{report.Wait: seconds, report.MiB: float64(filled.acked.Load()) * float64(filled.load.Record) / (1 << 20) / seconds}
		if row.Load.Rate > 0 {
			sample[report.P50], sample[report.P99] = p.lat.At(0.5), p.lat.At(0.99)
		}
		profiled()
		if s.Cluster != nil {
			sample[report.Peak] = harness.Used(s.proxies()).Peak / (1 << 20)
			s.Cluster.WaitHealthy()
		}
		harness.WaitFor(b.t, "all replicas to be in sync", harness.BrokerReady, other.inSync)
		other.close()
		b.settle(ctx, p)
	})
	if s.Cluster != nil && !s.verified[report.Load{}] { // it reads everything again, so once
		s.Cluster.Verify()
		s.verified[report.Load{}] = true
	}
	return sample
}

// awaitStart returns when an empty broker can be filled. A native one fetches before it serves clients.
func (l *topicLog) awaitStart(ctx context.Context, broker *harness.Broker) error {
	return harness.WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) error {
		if made, _ := filepath.Glob(filepath.Join(broker.DataDir(), l.name+"-*")); len(made) > 0 {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		_, err := harness.RawRoundTrip(ctx, broker.Addr(), harness.APIVersionsRequest(0))
		return err
	})
}

// refilled fails until the wiped machine has so many records, and clients are told that it is in sync.
func (l *topicLog) refilled(ctx context.Context, records int64) error {
	if l.side.Cluster != nil {
		if held, err := l.recordsOn(ctx, wipedMachine); err != nil || held < records {
			return fmt.Errorf("the broker holds %d of %d records (%w)", held, records, err)
		}
	}
	md, err := harness.Metadata(ctx, l.side.Seeds[0], l.name)
	if err != nil {
		return err
	}
	for _, p := range md.Topics[0].Partitions {
		if !slices.Contains(p.ISR, wipedMachine) {
			return fmt.Errorf("partition %d is in sync on %v only", p.Partition, p.ISR)
		}
	}
	return nil
}

// refillOffsets copies partitions that begin at a high offset to an empty broker. It has a cluster of
// its own, with a witness: only adoption brings such partitions, and a third broker would be filled too.
func (b *bench) refillOffsets(s *side, row report.Row) {
	const topic, records = "old", 100
	b.must(signalAll(s.proxies(), syscall.SIGSTOP))
	s.frozen = true
	b.t.Run(row.ID, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*samplePatience)
		defer cancel()
		c := harness.NewClusterWith(t, harness.ClusterOpts{Witness: true,
			Prepare: func(_ *testing.T, n *harness.Node) {
				if n.Broker != nil {
					n.Broker.Tuning = harness.BenchJVM
				}
			},
			Seed: func(c *harness.Cluster) {
				c.Node(1).Broker.Seed(t, harness.OldTopic{Name: topic, Partitions: int32(row.Load.Partitions), Start: report.HighOffset, Batches: 1, Records: records})
			}})
		begin := time.Now()
		if _, err := c.Node(1).CLI(ctx, "adopt", topic); err != nil {
			t.Fatal(err)
		}
		for p := range int32(row.Load.Partitions) {
			harness.WaitFor(t, "the copy", 3*samplePatience, func(ctx context.Context) error {
				end, err := harness.EndOffset(ctx, c.Node(2).Broker.Addr(), topic, p)
				if err == nil && end < report.HighOffset+records {
					err = fmt.Errorf("partition %d ends at %d", p, end)
				}
				return err
			})
		}
		c.WaitHealthy()
		b.note(s, row, report.Sample{report.Wait: time.Since(begin).Seconds()})
		c.Verify()
	})
}
