//go:build e2e

package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

const (
	// wipedMachine loses its broker's disk.
	wipedMachine = 3
	// copyPatience bounds a copy, in spans. Fillers up to a high offset would never end.
	copyPatience = 80
	// byProduce is the setting with which no load of segment files is expected.
	byProduce = "recovery.write_segments=false"
)

// refills measures the rows of one topic after those of the other, since a wiped broker gets all that there are.
func (b *bench) refills(rows []report.Row) {
	for len(rows) > 0 {
		stored := rows[0].Stored
		b.refillsOf(stored, report.Keep(rows, func(r report.Row) bool { return r.Stored == stored }))
		rows = report.Keep(rows, func(r report.Row) bool { return r.Stored != stored })
	}
}

func (b *bench) refillsOf(stored report.Stored, rows []report.Row) {
	keys, kept := b.sidesOf(rows...), map[string]*storedTopic{}
	for _, key := range keys {
		kept[key] = b.store(b.wake(key), stored)
	}

	alternate := func(rows []report.Row) {
		b.takeTurns(rows, func(s *side, row report.Row) report.Sample {
			if row.ByProduce {
				defer b.restartWith(s, func(*harness.Node) []string { return []string{byProduce} })()
			}
			return b.refill(row, kept[s.Name])
		})
	}
	alternate(report.Keep(rows, func(r report.Row) bool { return r.Kind == report.Refill && r.Apart == 0 }))
	b.withDistance(report.Keep(rows, func(r report.Row) bool { return r.Apart > 0 }), alternate)
	for _, row := range rows {
		if from := kept[report.Lockstep]; row.Kind == report.Restore && from != nil {
			b.restores(row, from)
		}
	}

	for _, key := range keys {
		b.wake(key)
		b.must(kept[key].drop(b.t.Context()))
	}
}

// refill stops a broker, and starts it on an empty disk. The clock starts when it serves or has a
// folder of the topic, and stops when it is in sync. The row's clients write to another topic.
func (b *bench) refill(row report.Row, l *storedTopic) report.Sample {
	s, sample := l.side, report.Sample{}
	b.on(s, row.Load.Partitions, func(ctx context.Context, other *topicLog) {
		p := b.producers(ctx, other, row.Load)
		defer p.close()
		broker := s.brokers()[wipedMachine-1]
		broker.Stop(b.t)
		b.must(os.RemoveAll(broker.DataDir()))
		b.must(broker.Format(ctx))
		b.placeEmptyBroker(s, broker)
		checkLoad := b.expectLoad(l.topicLog, wipedMachine)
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
		b.awaitRefill(ctx, l, sample)
		seconds := time.Since(begin).Seconds()
		stop()
		b.flush(ctx, p)
		sample[report.Wait], sample[report.MiB] = seconds, l.mib/seconds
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
		checkLoad()
	})
	if s.Cluster != nil && !l.verified { // it reads everything again, so once
		s.Cluster.Verify()
		l.verified = true
	}
	return sample
}

// expectLoad returns a check that a machine's broker has since got the topic in the way that is to be measured.
func (b *bench) expectLoad(l *topicLog, id int) (check func()) {
	if l.side.Name != report.Lockstep {
		return func() {}
	}

	n := l.side.Cluster.Node(id)
	before, want := n.LoadsOf(l.name), !slices.Contains(n.Settings, byProduce)
	return func() {
		if got := n.LoadsOf(l.name) > before; got != want {
			status, _ := n.CLI(b.t.Context(), "status") // it says why, whatever its exit code
			b.t.Fatalf("node %d loaded %s from segment files: %t, want %t\n%s", id, l.name, got, want, status)
		}
	}
}

// awaitRefill also notes the first time left that status foretells, and what it really took from then.
func (b *bench) awaitRefill(ctx context.Context, l *storedTopic, sample report.Sample) {
	const askEvery = 500 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, copyPatience*b.span)
	defer cancel()

	var foretold float64
	var asked time.Time
	b.must(harness.WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) error {
		if c := l.side.Cluster; c != nil && foretold <= 0 && time.Since(asked) >= askEvery {
			foretold, asked = secondsLeft(ctx, c.Node(wipedMachine)), time.Now()
		}
		return l.refilled(ctx, l.ends)
	}))
	sample.SetForecast(foretold, time.Since(asked).Seconds())
}

// secondsLeft is what status says of a node's copy, once a tenth of it is done. It is not positive if there is no figure.
func secondsLeft(ctx context.Context, n *harness.Node) float64 {
	var status struct {
		Nodes []struct {
			ID       int
			Recovery struct {
				Copy struct {
					Percent float64
					Seconds float64 `json:"seconds_left"`
				}
			}
		}
	}
	body, _ := get(ctx, n, "/status") // the body counts, whatever the code
	if json.Unmarshal(body, &status) != nil {
		return 0
	}

	for _, node := range status.Nodes {
		if c := node.Recovery.Copy; node.ID == n.ID && c.Percent >= 10 {
			return c.Seconds
		}
	}
	return 0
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
