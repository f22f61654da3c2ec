//go:build e2e

package bench

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"lockstep/e2e/bench/features"
	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// TestBenchFeatures measures the rows of package features. Its README.md has the method and the variables,
// which here begin with BENCH_.
func TestBenchFeatures(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the clients share the cores with what is measured
	f := newFeatureBench(t)
	f.warmUp()
	if f.results.Large {
		f.fill()
	}

	for _, row := range features.WithReferences(f.rows) {
		if f.results.Large && row.Reference {
			continue
		}
		if row.Kind == features.Backup && !f.hasBackup {
			f.addBackup()
		}

		result := features.Result{Row: row}
		result.Failed = !f.subtest(row.ID(), func() { f.measure(&result) })
		f.results.Results = append(f.results.Results, result)
		f.logf("%s", result)
	}
	f.publish()
}

// featureBench is a run of TestBenchFeatures.
type featureBench struct {
	*bench
	rows      []features.Row
	rounds    int
	lockstep  *featureSide
	native    *featureSide // nil if Lockstep runs alone
	steady    *producers   // of the large mode
	hasBackup bool
	results   features.Run
}

func newFeatureBench(t *testing.T) *featureBench {
	f := &featureBench{bench: &bench{t: t, begin: time.Now(), sides: map[string]*side{}, run: &report.Run{}, span: 2 * time.Second}}
	f.results.Large = os.Getenv("BENCH_LARGE") != ""
	f.warm = newWarmSamples(10 * time.Second)
	if f.results.Large { // it has no ratios
		f.warm = newWarmSamples(0)
	}
	only := harness.EnvOr("BENCH_ONLY", report.Lockstep+report.Native)
	if only != report.Lockstep && only != report.Lockstep+report.Native {
		t.Fatalf("ONLY=%s: use b for Lockstep alone, or leave it out", only)
	}

	rows, rounds := features.Rows(), 3
	if f.results.Large {
		rows, rounds = features.LargeRows(), 1
	}
	var err error
	f.rows, err = features.Select(rows, os.Getenv("BENCH_ROWS"))
	f.must(err)
	f.rounds = harness.EnvInt(t, "BENCH_ROUNDS", rounds)
	f.dir = filepath.Join(harness.EnvOr("BENCH_OUT", "../data/bench-features"), f.begin.UTC().Format("2006-01-02-150405"))
	f.must(os.MkdirAll(f.dir, 0o755))

	f.counter = startRequestCounter(t, "all")
	f.lockstep = f.startSecureLockstep(f.results.Large)
	if !f.results.Large && only != report.Lockstep && slices.ContainsFunc(f.rows, features.Row.HasRatio) {
		f.native = f.startSecureNative()
	}
	return f
}

// subtest runs do in a test of its own, so that the run continues after a row has failed.
func (f *featureBench) subtest(name string, do func()) (passed bool) {
	parent := f.t
	use := func(t *testing.T) {
		f.t = t
		f.lockstep.Cluster.T = t
	}
	defer use(parent)

	return parent.Run(name, func(t *testing.T) {
		use(t)
		do()
	})
}

func (f *featureBench) sidesFor(row features.Row) []*featureSide {
	if f.native == nil || !row.HasRatio() {
		return []*featureSide{f.lockstep}
	}
	return []*featureSide{f.lockstep, f.native}
}

// warmUp gives the JVMs time to compile. Half of it goes to the requests of the chosen rows, with one item each.
// The records come last, so that the effect of changed ACLs on the nodes' caches has passed when the first row begins.
func (f *featureBench) warmUp() {
	seconds := 10
	if os.Getenv("BENCH_ROWS") == "" {
		seconds = 60
	}
	half := time.Duration(harness.EnvInt(f.t, "BENCH_WARM", seconds)) * time.Second / 2

	var requests []features.Row
	for _, row := range f.rows {
		known := slices.ContainsFunc(requests, func(r features.Row) bool { return r.Feature == row.Feature })
		if row.Kind == features.Request && !known {
			requests = append(requests, features.Row{Feature: row.Feature, Size: 1})
		}
	}
	for _, row := range requests {
		f.subtest("warm-up/"+row.Name, func() { f.rehearse(row, half/time.Duration(len(requests))) })
	}

	for _, s := range f.sides {
		cores := f.warmOnce(s, []report.Load{report.FirstLoad, report.WarmingLoad}, half/2)
		f.logf("%s has warmed up: its compilers took %.2f cores", s.What, cores)
	}
}

// rehearse repeats a row's operation on each side for a time.
func (f *featureBench) rehearse(row features.Row, span time.Duration) {
	for _, s := range f.sidesFor(row) {
		op := row.Prepare(features.NewSession(f.t, s.cluster), row.Size)
		for begin := time.Now(); time.Since(begin) < span; {
			call(op.Before, op.Timed, op.After)
		}
	}
}

func call(steps ...func()) {
	for _, step := range steps {
		if step != nil {
			step()
		}
	}
}

// fill gives the cluster its 5,000 partitions, and starts the producer that runs beside all rows.
func (f *featureBench) fill() {
	ctx := f.t.Context()
	if !f.subtest("fill", func() {
		defer f.forbidElections()()
		features.NewSession(f.t, f.lockstep.cluster).Fill()
	}) {
		f.t.FailNow()
	}

	f.migratedTopic(ctx, f.lockstep.side, report.WarmingLoad.Partitions) // here, because an adoption transfers leaderships on purpose

	load := report.Load{Partitions: 6, Producers: 1, Record: 100, Window: 100_000, Rate: 200}
	f.steady = f.producers(ctx, f.newTopic(ctx, f.lockstep.side, load.Partitions), load)
	f.t.Cleanup(f.steady.close)
	f.t.Cleanup(f.steady.pace(context.WithoutCancel(ctx), 1))
	f.logf("the cluster has its partitions")
}

// forbidElections returns a function that fails the test if the term of any Raft group has changed meanwhile.
func (f *featureBench) forbidElections() (check func()) {
	terms := func() (sum float64) {
		for _, n := range f.lockstep.nodes() {
			metrics, err := n.Metrics(f.t.Context())
			f.must(err)
			sum += metrics["lockstep_raft_term"]
		}
		return sum
	}

	before := terms()
	return func() {
		if now := terms(); now != before || now == 0 {
			f.t.Errorf("there was an election: the sum of all nodes' terms has gone from %g to %g", before, now)
		}
	}
}

// addBackup restarts the nodes with a backup, which would have added its work to the other rows. Only commands take restore points.
func (f *featureBench) addBackup() {
	f.restartWith(f.lockstep.side, stores.Directory(f.t).With("backup.interval=1h", "backup.bytes_per_second=0"))
	f.lockstep.AwaitHealth()
	f.hasBackup = true
}

// publish prints and saves the page. A whole run with the default settings also replaces the page in the tree.
func (f *featureBench) publish() {
	f.results.Conditions = fmt.Sprintf("It was measured at commit %s, on %s. Rounds: %d.", commitHere(), machine(harness.Kafka(f.t)), f.rounds)
	page, name := f.results.Page(), "results.md"
	if f.results.Large {
		name = "results-large.md"
	}
	f.must(os.WriteFile(filepath.Join(f.dir, name), []byte(page), 0o644))
	f.logf("the page is in %s\n%s", f.dir, page)

	changed := cmp.Or(os.Getenv("BENCH_ROWS"), os.Getenv("BENCH_ROUNDS"), os.Getenv("BENCH_WARM"), os.Getenv("BENCH_ONLY"),
		os.Getenv("BENCH_PROFILE"), os.Getenv(harness.Built.Variable))
	if changed == "" && !f.t.Failed() {
		f.must(os.WriteFile(filepath.Join("bench", "features", name), []byte(page), 0o644))
	}
}
