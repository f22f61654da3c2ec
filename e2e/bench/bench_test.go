//go:build e2e

package bench

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// TestBench measures the rows of package report: Lockstep beside a native cluster of three.
// README.md has the method and the variables, which here begin with BENCH_.
func TestBench(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the clients share the cores with what is measured
	b := newBench(t)
	of := func(kinds ...report.Kind) []report.Row {
		return report.Keep(b.rows, func(r report.Row) bool { return slices.Contains(kinds, r.Kind) })
	}
	// Idle comes before any load, and what leaves a cold JVM or many partitions after all of it.
	for _, row := range of(report.Idle) {
		b.idle(row)
	}
	loads := report.Keep(b.rows, report.Row.NeedsWarmJVMs)
	b.warmUp(append(loads, of(report.CatchUp, report.TransactionsCatchUp, report.Refill, report.Restore)...))
	b.alternate(report.Keep(loads, func(r report.Row) bool { return !r.TLS && r.Apart == 0 }))
	b.withTLS(report.Keep(loads, func(r report.Row) bool { return r.TLS && r.Apart == 0 }))
	b.withDistance(report.Keep(loads, func(r report.Row) bool { return r.Apart > 0 }), func(rows []report.Row) {
		b.alternate(report.Keep(rows, func(r report.Row) bool { return !r.TLS }))
		b.withTLS(report.Keep(rows, func(r report.Row) bool { return r.TLS }))
	})
	b.oneByOne(of(report.QueueHang), b.briefly(b.hang))
	b.oneByOne(of(report.QueueDeath), b.briefly(b.death))
	b.oneByOne(of(report.CatchUp), b.catchUp)
	b.oneByOne(of(report.TransactionsCatchUp), b.transactionsCatchUp)
	b.oneByOne(of(report.DiskWrites), b.written)
	b.oneByOne(of(report.Traffic), b.traffic)
	b.refills(of(report.Refill, report.Restore))
	b.oneByOne(of(report.Kill), b.kill)
	b.oneByOne(of(report.QueueKill), b.briefly(b.queueKill))

	b.run.Whole = b.run.Complete() && !t.Failed()
	b.save()
	t.Logf("after %s; the samples are in %s\n%s", time.Since(b.begin).Round(time.Second), b.dir, b.run.Text())
	if b.run.Whole && os.Getenv("BENCH_DOCS") != "" {
		if err := b.run.Publish(os.Getenv("BENCH_DOCS")); err != nil {
			t.Error(err)
		}
	}
	if os.Getenv("BENCH_KEEP") != "" {
		b.keepUp()
	}
}

// bench is a run. Its methods are called from the test goroutine only.
type bench struct {
	t         *testing.T
	run       *report.Run
	rows      []report.Row
	only      string // the sides that take part
	variants  []report.Variant
	tmpfs     string // the run's directory there; empty without variants
	span      time.Duration
	begin     time.Time
	dir       string           // of the samples
	sides     map[string]*side // those that were started
	counter   *requestCounter
	java      *javaProducer // nil until a row needs it
	warm      *warmSamples
	topics    int
	peerPorts map[int]int // where the native brokers listen for each other
	profiles  string      // how the profiles of the next sample are named; empty: there are none

	clientTimes *clientTimes // nil unless a sample is traced
}

func newBench(t *testing.T) *bench {
	rounds, span := 5, 3
	if os.Getenv("BENCH_OLD") != "" {
		rounds, span = 12, 1
	}
	b := &bench{t: t, begin: time.Now(), sides: map[string]*side{}, peerPorts: map[int]int{}, warm: newWarmSamples(time.Minute),
		run: &report.Run{Commit: commitHere(), Older: os.Getenv("BENCH_OLD"), Machine: machine(harness.Kafka(t)),
			Rounds: harness.EnvInt(t, "BENCH_ROUNDS", rounds), Span: harness.EnvInt(t, "BENCH_SECONDS", span)}}
	b.span = time.Duration(b.run.Span) * time.Second
	b.dir = filepath.Join(harness.EnvOr("BENCH_OUT", "../data/bench"), b.begin.UTC().Format("2006-01-02-150405"))
	b.only = "abcd"
	if b.run.Older != "" {
		b.only = "bo"
	}
	b.only = harness.EnvOr("BENCH_ONLY", b.only)
	if strings.Trim(b.only, "abcdo") != "" || strings.Contains(b.only, report.Older) && b.run.Older == "" {
		t.Fatalf("ONLY=%s: use a (plain broker), b (Lockstep), c (native), d (native, flushed), and o with OLD=commit", b.only)
	}
	more := os.Getenv("BENCH_MORE") != ""
	var err error
	if b.rows, err = report.Select(report.Rows(b.run.Span), os.Getenv("BENCH_ROWS"), more); err != nil {
		t.Fatal(err)
	}
	b.readVariants()
	b.beginOrResume()
	b.counter = startRequestCounter(t)
	return b
}

// sidesOf returns who takes part in any of the rows.
func (b *bench) sidesOf(rows ...report.Row) []string {
	return slices.DeleteFunc(strings.Split("bcdoa", ""), func(key string) bool {
		return !strings.Contains(b.only, key) || !slices.ContainsFunc(rows, func(r report.Row) bool { return strings.Contains(r.Sides, key) })
	})
}

// warmUp lets every broker's JVM compile what the rows need: a cold broker takes a quarter of what
// it takes later. Without BENCH_WARM it goes on until the compilers rest.
func (b *bench) warmUp(rows []report.Row) {
	const turn, patience = 4 * time.Second, 3 * time.Minute
	fixed := time.Duration(harness.EnvInt(b.t, "BENCH_WARM", 0)) * time.Second
	keys := b.sidesOf(rows...)
	for _, key := range keys {
		if key == report.Flushed && slices.Contains(keys, report.Native) {
			continue // the same brokers
		}
		s, loads, begin := b.wake(key), warmingLoads(rows, key), time.Now()
		for _, row := range rows {
			if row.Kind == report.QueueDrain && strings.Contains(row.Sides, key) {
				b.drain(s, row)
			}
		}
		for {
			cores := b.warmOnce(s, loads, cmp.Or(fixed/time.Duration(len(loads)), turn))
			b.logf("%s warms up: its compilers take %.2f cores", s.What, cores)
			if fixed > 0 || cores < report.RestingCompilers || time.Since(begin) > patience {
				break
			}
		}
	}
}

// warmingLoads leaves out the rows that a side has no part in: an older build may lack their features.
func warmingLoads(rows []report.Row, key string) (loads []report.Load) {
	for _, row := range rows {
		load := report.FirstLoad
		if row.Kind == report.Throughput || row.Kind == report.Transactions || row.Kind == report.TransactionsCatchUp {
			load = row.Load
		} else if row.Kind == report.Refill || row.Kind == report.Restore {
			load = report.LargeLoad
		} else if row.Kind == report.Latency {
			load = report.WarmingLoad
		}
		if strings.Contains(row.Sides, key) && !slices.Contains(loads, load) {
			loads = append(loads, load)
		}
	}
	return loads
}

// warmOnce runs each load for a turn, and returns the cores that the JVMs' compilers took.
func (b *bench) warmOnce(s *side, loads []report.Load, turn time.Duration) float64 {
	before, begin := compilerSeconds(s.jvms()), time.Now()
	for _, load := range loads {
		b.on(s, load.Partitions, func(ctx context.Context, l *topicLog) {
			if load.Transaction > 0 {
				p := b.transactionalProducers(l, load)
				defer p.close()
				p.load.Rate = 0 // at its rate, too little would run to be compiled
				b.transact(ctx, p, turn)
				return
			}
			p := b.producers(ctx, l, load)
			defer p.close()
			if load.Consumed {
				defer b.follow(ctx, p).stop()
				p.paceFor(ctx, turn)
			} else {
				p.flood(ctx, turn, 0)
			}
			b.settle(ctx, p)
		})
	}
	return math.Abs(compilerSeconds(s.jvms())-before) / time.Since(begin).Seconds() // it falls if a thread ends
}

// withTLS alternates while the nodes have TLS between them.
func (b *bench) withTLS(rows []report.Row) {
	for _, key := range b.sidesOf(rows...) {
		if s := b.wake(key); s.Cluster != nil {
			defer b.secure(s)()
		}
	}
	b.alternate(rows)
}

// alternate measures the rows of throughput and latency. Two builds take turns in each row, so that the
// samples that are compared are seconds apart.
func (b *bench) alternate(rows []report.Row) {
	if len(rows) > 1 && b.twoBuilds() {
		for i := range rows {
			b.alternate(rows[i : i+1])
		}
		return
	}
	measure := map[report.Kind]func(*side, report.Row) report.Sample{report.Throughput: b.throughput,
		report.PerfTest: b.perfTest, report.Consume: b.consume, report.Latency: b.latency, report.SlowFollower: b.latency,
		report.Transactions: b.transactions, report.Accept: b.accept, report.QueueDrain: b.drain, report.JavaProducer: b.javaThroughput}
	b.takeTurns(rows, func(s *side, row report.Row) report.Sample {
		return b.warm.take(row.ID, s, func() report.Sample {
			compiled, begin := b.allCompilerSeconds(), time.Now()
			sample := measure[row.Kind](s, row)
			if _, metered := sample[report.AllCompilersCPU]; !metered {
				sample.Set(report.AllCompilersCPU, (b.allCompilerSeconds()-compiled)/time.Since(begin).Seconds())
			}
			return sample
		})
	})
}

// takeTurns gives each side a turn with all rows in each round. No side always begins.
func (b *bench) takeTurns(rows []report.Row, measure func(*side, report.Row) report.Sample) {
	for round := range b.run.Rounds {
		for _, turn := range inTurn(b.turns(rows), round) {
			for _, row := range rows {
				if b.run.Lacks(row, turn.side, turn.variant, round) {
					s := b.wake(turn.side)
					b.vary(s, turn.variant)
					b.profileAs(s, row)
					b.note(s, row, b.apart(s, row, measure))
				}
			}
		}
	}

	b.done(rows...)
	for _, s := range b.sides {
		b.vary(s, report.Variant{})
	}
}

// oneByOne is for rows that do not depend on how fast the machine is at the moment. measure
// takes all samples of a side.
func (b *bench) oneByOne(rows []report.Row, measure func(*side, report.Row)) {
	for _, row := range rows {
		delete(b.run.Samples, row.ID) // of a run that broke off in this row
		for _, key := range b.sidesOf(row) {
			s := b.wake(key)
			b.profileAs(s, row)
			measure(s, row)
		}
		b.done(row)
	}
}

func inTurn[T any](all []T, round int) []T {
	n := round % max(len(all), 1)
	return slices.Concat(all[n:], all[:n])
}

// note keeps a sample at once: a run that breaks off can be continued.
func (b *bench) note(s *side, row report.Row, sample report.Sample) {
	b.stopIfFailed()
	key := s.variant.Of(s.Name)
	b.run.Add(row.ID, key, sample)
	b.logf("%s, round %d, %s: %s", row.ID, len(b.run.Samples[row.ID][key]), s.variant.Of(s.What), row.Describe(sample))
	b.save()
}

func (b *bench) save() { b.must(b.run.Save(b.dir)) }

func (b *bench) logf(format string, args ...any) {
	b.t.Helper()
	b.t.Logf("%4.0f s: %s", time.Since(b.begin).Seconds(), fmt.Sprintf(format, args...))
}

func (b *bench) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// keepUp leaves the clusters to whoever wants to try something.
func (b *bench) keepUp() {
	for _, s := range b.sides {
		b.must(signalAll(s.proxies(), syscall.SIGCONT))
		b.t.Logf("%s: %s", s.What, strings.Join(s.Seeds, ","))
		for _, n := range s.nodes() {
			b.t.Logf("  node %d: %s, process %d", n.ID, n.AdminURL(), n.Proc.PID)
		}
	}
	b.t.Log("interrupt to end them")
	ctx, stop := signal.NotifyContext(b.t.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	<-ctx.Done()
}

func commitHere() string {
	out, err := exec.Command("git", "describe", "--always", "--dirty").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(out))
}

// machine says what the figures were measured on.
func machine(k *harness.KafkaDist) string {
	var fs syscall.Statfs_t
	kind := "another file system"
	if err := syscall.Statfs(harness.EnvOr("E2E_DIR", os.TempDir()), &fs); err == nil {
		kind = map[int64]string{0xef53: "ext4", 0x58465342: "xfs", 0x01021994: "tmpfs", 0x9123683e: "btrfs"}[int64(fs.Type)]
	}
	memory := 0
	if raw, err := os.ReadFile("/proc/meminfo"); err == nil {
		_, _ = fmt.Sscanf(string(raw), "MemTotal: %d kB", &memory)
	}
	return fmt.Sprintf("%d cores (%s), %d GiB, %s, %s, Apache Kafka %s", runtime.NumCPU(), processor(), memory>>20, kind, runtime.Version(), k.Version)
}

// processor is part of a run's description, because machines with the same number of cores differ severalfold in speed.
func processor() string {
	raw, err := os.ReadFile("/proc/cpuinfo")
	model := regexp.MustCompile(`(?m)^model name\s*: (.+)$`).FindSubmatch(raw)
	if err != nil || model == nil {
		return runtime.GOARCH
	}
	return strings.NewReplacer("(R)", "", "(TM)", "").Replace(string(model[1]))
}
