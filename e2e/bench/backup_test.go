//go:build e2e

package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// TestBenchBackup is make bench-backup: what the continuous backup costs, each figure beside its goal.
// Environment: BENCH_MIB (2048) to restore, BENCH_ROUNDS (12) of throughput, BENCH_OLD: a commit,
// on whose build each row runs too.
func TestBenchBackup(t *testing.T) {
	var table strings.Builder
	var old *harness.Program
	if commit := os.Getenv("BENCH_OLD"); commit != "" {
		old = harness.OlderBinary(t, commit)
	}
	for _, row := range []struct {
		name string
		run  func(*backupBench)
	}{{"age", (*backupBench).age}, {"throughput", (*backupBench).throughput}, {"hung", (*backupBench).hung},
		{"memory", (*backupBench).memory}, {"restore", (*backupBench).restore}, {"export", (*backupBench).export},
		{"idle", (*backupBench).idle}, {"far", (*backupBench).far},
		{"gap-segments", (*backupBench).gapAsSegments}, {"gap-produce", (*backupBench).gapByProduce}} {
		t.Run(row.name, func(t *testing.T) { row.run(&backupBench{bench: &bench{t: t}, table: &table}) })
		if old != nil {
			t.Run(row.name+"-old", func(t *testing.T) {
				row.run(&backupBench{bench: &bench{t: t}, table: &table, old: old})
			})
		}
	}
	t.Logf("\n| Figure | Measured | Goal |\n|---|---|---|\n%s", &table)
}

type backupBench struct {
	*bench
	table *strings.Builder
	c     *harness.Cluster
	side  *side
	old   *harness.Program // nil: this build
}

func (b *backupBench) start(o harness.ClusterOpts) {
	o.Prepare = func(_ *testing.T, n *harness.Node) { // a sample waits until the last one's files are gone
		n.Broker.Settings = append(n.Broker.Settings, promptDeletion...)
	}
	o.Program = b.old
	b.c = harness.NewClusterWith(b.t, o)
	b.side = &side{Contestant: &harness.Contestant{What: "Lockstep", Seeds: b.c.Bootstrap(), Cluster: b.c, Copies: 3}}
}

func (b *backupBench) row(figure, goal, measured string, args ...any) {
	if b.old != nil {
		figure += " (the older build)"
	}
	line := fmt.Sprintf("| %s | %s | %s |\n", figure, fmt.Sprintf(measured, args...), goal)
	b.table.WriteString(line)
	b.t.Log(line)
}

// restart gives every node other settings. The brokers stay warm.
func (b *backupBench) restart(settings []string) {
	for _, n := range b.c.Nodes {
		b.must(n.Proc.Kill9())
	}
	for _, n := range b.c.Nodes {
		n.Settings = settings
		n.StartProxy(b.t)
	}
	b.c.WaitHealthyWithin(5 * time.Minute)
}

// age asks the store, as one would who has lost the cluster.
func (b *backupBench) age() {
	store := stores.Directory(b.t)
	b.start(harness.ClusterOpts{Settings: store.With()})
	ctx, load := b.t.Context(), report.Load{Partitions: 6, Producers: 4, Record: 1000, Window: 100_000, Rate: 10_000}
	p := b.producers(ctx, b.newTopic(ctx, b.side, load.Partitions), load)
	defer p.close()
	open, err := kgo.NewClient(append(harness.ClientOpts(b.side.Seeds), kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))...)
	b.must(err)
	defer open.Close()
	b.must(open.BeginTransaction())
	b.must(open.ProduceSync(ctx, &kgo.Record{Topic: p.log.name}).FirstErr())
	defer p.pace(ctx, 100)()
	b.c.Node(1).Must(b.t, "backup", "now")
	oldest := func(span time.Duration) (worst time.Duration) {
		for began := time.Now(); time.Since(began) < span; harness.Pause(ctx, 100*time.Millisecond) {
			complete := store.Complete()
			worst = max(worst, time.Since(complete[len(complete)-1]))
		}
		return worst
	}
	began := time.Now()
	worst := oldest(49 * time.Second) // the kill then comes just before a point
	b.row("Greatest age of the last complete point, with a transaction open", "≤ 15 s at 10 MB/s", "%.1f s at %.1f MB/s",
		worst.Seconds(), float64(p.acked.Load())/1000/time.Since(began).Seconds())
	b.must(b.c.Node(1).Proc.Kill9())
	b.row("The same after the uploader's `kill -9`", "≤ 45 s", "%.1f s", oldest(45*time.Second).Seconds())
}

// throughput has three points in each sample.
func (b *backupBench) throughput() {
	store := stores.Directory(b.t)
	b.compare("Throughput with a backup", "≥ 0.85", func() { b.restart(store.With("backup.interval=1s")(nil)) })
}

// hung stops the S3 server once the uploader has begun, so that it hangs with an object in its hands.
func (b *backupBench) hung() {
	store := stores.S3(b.t)
	b.compare("Throughput with a hung store", "≥ 0.97", func() {
		b.must(store.Server.Signal(syscall.SIGCONT))
		b.restart(store.With("backup.interval=1s")(nil))
		b.c.Node(1).Must(b.t, "backup", "now")
		b.must(store.Server.Signal(syscall.SIGSTOP))
	})
}

// compare takes short samples in pairs, each kind first in turn, because the machine drifts by more than
// the difference.
func (b *backupBench) compare(figure, goal string, withBackup func()) {
	const span, warming = 3 * time.Second, 2
	b.start(harness.ClusterOpts{})
	b.c.CreateTopic(b.c.Node(1), "begun", 1)
	loads, ratios := []report.Load{report.FirstLoad, report.LargeLoad}, [2][]float64{}
	for round := range warming + harness.EnvInt(b.t, "BENCH_ROUNDS", 12) {
		var rates [2][2]float64 // by kind and load
		for _, kind := range []int{round % 2, 1 - round%2} {
			[]func(){func() { b.restart(nil) }, withBackup}[kind]()
			for i, load := range loads {
				rates[kind][i] = b.flooded(load, span)
			}
		}
		b.t.Logf("MiB/s without and with: %.1f", rates)
		for i := 0; i < len(loads) && round >= warming; i++ {
			ratios[i] = append(ratios[i], rates[1][i]/rates[0][i])
		}
	}
	for i, name := range []string{"small", "large"} {
		all := slices.Sorted(slices.Values(ratios[i]))
		n := len(all)
		b.row(figure+", "+name+" batches", goal, "%.2f of that without (quartiles %.2f and %.2f)", (all[(n-1)/2]+all[n/2])/2, all[n/4], all[n-1-n/4])
	}
}

// flooded returns MiB a second, until every broker has everything.
func (b *backupBench) flooded(load report.Load, span time.Duration) (rate float64) {
	b.on(b.side, load.Partitions, func(ctx context.Context, l *topicLog) {
		p := b.producers(ctx, l, load)
		defer p.close()
		syscall.Sync()
		began, before := time.Now(), p.acked.Load()
		p.flood(ctx, span, 0)
		b.settle(ctx, p)
		rate = float64(p.acked.Load()-before) * float64(load.Record) / (1 << 20) / time.Since(began).Seconds()
	})
	return rate
}

// fill adds so many MiB to a topic.
func (b *backupBench) fill(l *topicLog, mib int) {
	ctx, load := b.t.Context(), report.LargeLoad
	p := b.newProducers(l, load, func(int) []kgo.Opt { return nil })
	defer p.close()
	p.flood(ctx, time.Hour, mib<<20/load.Record/load.Producers)
	b.flush(ctx, p)
	b.c.WaitHealthyWithin(5 * time.Minute)
}

// memory measures a full copy of some data, and of ten times as much. A node's start takes more memory
// than the copy, and would hide it. So the store appears only when the node has given that back.
func (b *backupBench) memory() {
	const restingMiB = 64
	b.start(harness.ClusterOpts{})
	ctx, mib, written := b.t.Context(), harness.EnvInt(b.t, "BENCH_MIB", 2048), 0
	l, n := b.newTopic(ctx, b.side, report.LargeLoad.Partitions), b.c.Node(1)
	for _, upTo := range []int{mib / 10, mib} {
		b.fill(l, upTo-written)
		dir, resting := filepath.Join(b.t.TempDir(), "store"), int64(0)
		b.restart(stores.Directory(b.t).With("backup.to="+dir, "backup.bytes_per_second=0")(nil))
		harness.WaitFor(b.t, "the node to rest", samplePatience, func(context.Context) error {
			if resting = harness.ResidentBytes(n.Proc.PID) >> 20; resting > restingMiB {
				return fmt.Errorf("it has %d MiB", resting)
			}
			return nil
		})
		b.must(os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", n.Proc.PID), []byte("5"), 0))
		b.must(os.Mkdir(dir, 0o700))
		n.Must(b.t, "backup", "now")
		peak := int64(harness.Used([]*harness.Process{n.Proc}).Peak) >> 20
		b.row(fmt.Sprintf("The uploader's greatest resident size in a full copy of %d MiB", upTo), "≤ 64 MiB more", "%d MiB more than %d MiB", peak-resting, resting)
		b.restart(nil)
		written = upTo
	}
}

func (b *backupBench) restore() {
	b.start(harness.ClusterOpts{})
	ctx, mib, store := b.t.Context(), harness.EnvInt(b.t, "BENCH_MIB", 2048), stores.Directory(b.t)
	l := b.newTopic(ctx, b.side, report.LargeLoad.Partitions)
	b.fill(l, mib)
	b.restart(store.With("backup.bytes_per_second=0")(nil))
	b.c.Node(1).Must(b.t, "backup", "now")
	b.restart(store.With("backup.interval=0s")(nil))
	b.c.WipeBrokerOf(ctx, b.c.Node(3))
	refill := b.timed(func() { b.held(l) })
	b.must(l.drop(ctx))
	var served time.Duration
	restore := b.timed(func() {
		served = b.timed(func() { b.c.Node(1).Must(b.t, "restore", "--topic", l.name, "--yes") })
		b.held(l)
	})
	b.row(fmt.Sprintf("A restore of %d MiB", mib), "≤ 2 × the time to fill a broker", "%.0f s, and %.0f s until three brokers have it; a copy takes %.0f s",
		served.Seconds(), restore.Seconds(), refill.Seconds())
}

func (b *backupBench) timed(do func()) time.Duration {
	began := time.Now()
	do()
	return time.Since(began)
}

// held waits until every broker has as much as the first.
func (b *backupBench) held(l *topicLog) {
	harness.WaitFor(b.t, "the copies", samplePatience, func(ctx context.Context) error {
		want, err := l.recordsOn(ctx, 1)
		if err != nil {
			return err
		}
		return l.drained(ctx, want)
	})
}

// idle runs on embedded brokers, unless SCALE_BROKER is kafka.
func (b *backupBench) idle() {
	const topics, span, fullEvery = 1000, 40 * time.Second, 360
	b.start(harness.ClusterOpts{Embedded: os.Getenv("SCALE_BROKER") != "kafka"})
	for i := 0; i < topics; i += 50 {
		scaleTopics(b.t, b.c.Node(1), i, i+50, 10)
	}
	ctx, store := b.t.Context(), stores.Directory(b.t)
	percent := func() float64 {
		harness.Pause(ctx, 5*time.Second)
		node := []*harness.Process{b.c.Node(1).Proc}
		before := cpuOf(node)
		harness.Pause(ctx, span)
		return 100 * (cpuOf(node) - before) / span.Seconds()
	}
	b.restart(nil)
	without := percent()
	b.restart(store.With()(nil))
	b.c.Node(1).Must(b.t, "backup", "now")
	first := store.Points()
	with := percent()
	b.row("10,000 idle partitions", "no object; ≤ 2 % of a core", "%d objects; %.1f %% of a core, and %.1f %% without a backup", len(store.Points())-len(first), with, without)
	for began := time.Now(); time.Since(began) < span; harness.Pause(ctx, time.Second) {
		addr, err := b.c.LeaderAddr(ctx, "scale-0000", 0, 10)
		b.must(err)
		_, code, err := harness.RawProduce(ctx, addr, "scale-0000", 0, harness.FixedBatch(""))
		b.must(err)
		if code != 0 {
			b.t.Fatal(harness.CodeName(code))
		}
	}
	later, bytes := store.Points()[len(first):], int64(0)
	for _, p := range later {
		bytes += p.Size
	}
	b.row("The same, and one that is written", "≤ 8,640 objects a day; ≤ 4 KiB each", "%.0f objects a day; %.1f KiB each, with the records and the full points",
		float64(len(later))*24*60*60/span.Seconds(), (float64(bytes)/float64(len(later))+float64(first[0].Size)/fullEvery)/1024)
}
