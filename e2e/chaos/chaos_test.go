//go:build e2e

package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/links"
)

// healWithin bounds how long everything may take to come right when the last
// fault is over, besides the time for copies: see healLimit.
const healWithin = 3 * time.Minute

// TestChaos runs producers and consumers of all sorts against three nodes while
// a schedule of faults, which a seed gives, goes on, and then holds what they
// saw to what stands on each broker. The verdict is fail, unknown or pass.
//
// CHAOS_SEED (random), CHAOS_DURATION (60s), CHAOS_BROKER (embedded; weak: the
// same without what weaker brokers lack; kafka; or the command of any other, see
// otherCommand); CHAOS_WITNESS (0); CHAOS_BACKUP (0); CHAOS_SEGMENTS (0);
// CHAOS_LOAD (1), CHAOS_FAULTS (all), CHAOS_EVERY (at random) and CHAOS_POLL (0s), as chaosConfig has them;
// CHAOS_SCHEDULE replays a file in place of these. CHAOS_SHRINK (0s) is how
// long a schedule that failed is made smaller. A seed repeats the faults, not
// how the processes happen to run meanwhile.
func TestChaos(t *testing.T) {
	cfg := chaosFromEnv(t)
	t.Logf("make chaos SEED=%d DURATION=%s BROKER=%s WITNESS=%d SEGMENTS=%d: %d faults",
		cfg.Seed, cfg.Duration, cfg.Broker, harness.BoolInt(cfg.Witness), harness.BoolInt(cfg.Segments), len(cfg.Steps))
	r, dir := runChaos(t, cfg)
	t.Log(r.String())
	switch r.Verdict() {
	case check.Pass:
		return
	case check.Unknown:
		for _, doubt := range r.Doubts {
			t.Error(doubt)
		}
		t.Errorf("verdict unknown: the run shows nothing, for the reasons above (SEED=%d)", cfg.Seed)
	case check.Failed:
		for _, finding := range r.Lines { // a summary of failures keeps only the first line of a message
			t.Error(finding)
		}
		t.Errorf("verdict fail: SEED=%d, schedule %s, history %s", cfg.Seed, filepath.Join(dir, "schedule.json"), filepath.Join(dir, "history.jsonl"))
		shrink(t, cfg)
	}
}

// chaos is one run. Its methods are called from the test goroutine only.
type chaos struct {
	t       *testing.T
	c       *harness.Cluster
	net     *links.Network
	l       *load
	log     *check.Log
	disks   map[int]bool     // nodes that have a small disk of their own
	pipes   map[int]*logPipe // by node
	began   time.Time        // by the schedule's clock
	stood   time.Duration    // for which that stood still
	cfg     chaosConfig
	d       *deletion
	tx      *transactions // nil if the brokers hold none
	drain   func()        // the share group
	loss    loss
	backup  *backupRun // nil without one
	raises  int        // of raisedTopic's retention, so far
	jumps   uint64     // of clocks, so far
	active  []*running
	pending []action
}

// action is something to be done at a time.
type action struct {
	at time.Duration
	do func()
}

// after adds an action.
func (x *chaos) after(d time.Duration, do func()) {
	x.pending = append(x.pending, action{time.Since(x.began) + d, do})
	slices.SortStableFunc(x.pending, func(a, b action) int { return cmp.Compare(a.at, b.at) })
}

// afterwards is after for what the schedule's end need not wait for.
func (x *chaos) afterwards(d time.Duration, do func()) {
	if time.Since(x.began)+d < x.cfg.Duration {
		x.after(d, do)
	}
}

// runChaos runs a schedule on a cluster of its own.
func runChaos(t *testing.T, cfg chaosConfig) (r check.Report, dir string) {
	t.Helper()
	x := &chaos{t: t, net: links.NewNetwork(t), disks: map[int]bool{}, pipes: map[int]*logPipe{}, cfg: cfg}
	opts := harness.ClusterOpts{Embedded: cfg.fake(), Weak: cfg.weak(), Other: cfg.other(), PeerAddr: x.net.Addr, Settings: chaosSettings, Witness: cfg.Witness, Program: cfg.program(),
		Segments: cfg.Segments,
		Prepare: func(_ *testing.T, n *harness.Node) {
			x.smallDisk(n)
			x.pipeLog(n)
			if !n.Witness {
				n.Broker.Settings = eagerKafka
			}
		}}
	if cfg.Broker == "embedded" {
		opts.Seed = eagerEmbedded
	}
	if cfg.Backup {
		opts.Settings = x.withBackup(opts.Settings)
	}
	x.c = harness.NewClusterWith(t, opts)
	raw, err := json.MarshalIndent(cfg, "", " ")
	if err == nil {
		err = os.WriteFile(filepath.Join(x.c.Dir, "schedule.json"), raw, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(x.c.Dir, "history.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	// Twenty a second are far below what is sent.
	checker := check.New(check.Need{Acked: int(20 * cfg.Duration.Seconds()), Info: harness.BoolInt(len(cfg.Steps) > 3), Deletion: cfg.deletionNeed(), Merges: mergesNeed,
		Transactions: cfg.transactionsNeed(), Queues: cfg.queuesNeed()})
	if x.log = check.NewLog(file, checker); cfg.Backup {
		x.backup.began = time.Now()
	}
	x.start(cmp.Or(cfg.Load, 1), cfg.Poll)
	x.startTransactions()
	x.startDeletion()
	x.startQueues()
	x.follow()
	t.Logf("%.0f batches a second were acknowledged", x.batchRate())
	x.heal()
	x.restoreAfterCleaning()
	defer dumpAfter(5*time.Minute + cfg.Duration)()
	x.finish(checker)
	return checker.Finish(), x.c.Dir
}

// follow returns at the end of the schedule.
func (x *chaos) follow() {
	t, cfg := x.t, x.cfg
	x.began = time.Now()
	for i, s := range cfg.Steps {
		x.pending = append(x.pending, action{s.At, func() { x.begin(i, s) }})
	}
	x.after(0, func() {}) // sorts
	for len(x.pending) > 0 || time.Since(x.began) < cfg.Duration {
		wait := time.Until(x.began.Add(cfg.Duration))
		if len(x.pending) > 0 {
			wait = time.Until(x.began.Add(x.pending[0].at))
		}
		select {
		case <-time.After(wait):
		case <-t.Context().Done():
			t.Fatal(t.Context().Err())
		}
		if len(x.pending) > 0 {
			next := x.pending[0]
			x.pending = x.pending[1:]
			next.do()
		}
	}
}

func (x *chaos) batchRate() float64 {
	return float64(x.l.batches.Load()) / (time.Since(x.began) + x.stood).Seconds()
}

// dumpAfter prints what every goroutine of the test does, unless the function
// that it returns is called before. That shows what a run waits for if it hangs
// after its last fault.
func dumpAfter(d time.Duration) (stop func() bool) {
	return time.AfterFunc(d, func() { _ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 1) }).Stop
}

// chaosSettings make the log be cut every few seconds, on one node by age and
// on the others by flush.
func chaosSettings(n *harness.Node) []string {
	s := []string{"raft.snapshot_bytes=128KiB", "raft.log_retain_bytes=512KiB",
		"raft.max_entry_bytes=2MiB", "raft.segment_bytes=2MiB", "topics.retention_check_interval=500ms"}
	if !n.Witness {
		s = append(s, "broker.trust_after=3s")
	}
	if n.ID != 2 {
		s = n.Flushing(s...)
	}
	return s
}

// start begins all producers and consumers. They send 600 batches a second, or times as many
// small ones to as many partitions. For a fraction they send less often.
func (x *chaos) start(times float64, poll time.Duration) {
	many := int32(math.Ceil(times))
	paced := func(d time.Duration) time.Duration { return time.Duration(float64(d) * float64(many) / times) }
	tick := paced(54 * time.Millisecond) // for each partition
	a, b, p := loadTopic{"chaos-a", 4 * many}, loadTopic{"chaos-b", 3 * many}, loadTopic{"chaos-plain", 3 * many}
	x.l = newLoad(x.t, x.c, x.log, a, b, p)
	x.l.onlySmall, x.l.pollPause = times > 1, poll
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.SnappyCompression(), kgo.ZstdCompression(), kgo.Lz4Compression()} {
		topic := a
		if i%2 == 1 {
			topic = b
		}
		x.l.idempotent(fmt.Sprintf("idem-%d", i), topic, tick, codec)
	}
	x.l.plain("plain-0", p, tick, 300*time.Millisecond)
	x.l.plain("plain-1", p, tick, time.Second)
	x.l.plain("plain-2", b, paced(100*time.Millisecond), 500*time.Millisecond)
	x.l.crowd(b, paced(150*time.Millisecond))
	x.l.watchMerges(time.Second)
	for i, n := range x.c.Serving() {
		x.l.assigned(fmt.Sprintf("assigned-%d", n.ID), n)
		x.l.group(fmt.Sprintf("member-%d", i), "chaos", n)
		x.l.askEnds(n, 100*time.Millisecond)
	}
	x.l.watchLeaders(250 * time.Millisecond)
}

// heal ends every fault and waits until the cluster calls itself healthy.
func (x *chaos) heal() {
	for len(x.active) > 0 {
		x.end(x.active[0].number)
	}
	for _, n := range x.c.Nodes {
		x.fatalIfEnded(n)
		x.revive(n)
	}
	begin := time.Now()
	if err := x.awaitHealth(); err != nil {
		x.l.fatal("not healthy after the last fault: %v", err)
		return
	}
	x.t.Logf("healthy and producing %s after the last fault", harness.Ms(time.Since(begin)))
}

// healLimit grows with the run. A broker that lost its data takes one batch of a partition with each
// request, so on a busy machine its copy is not much faster than the producers were.
func (x *chaos) healLimit() time.Duration { return healWithin + time.Since(x.began) + x.stood }

// awaitHealth returns when every node calls the cluster healthy, and records are acknowledged.
func (x *chaos) awaitHealth() error {
	ctx, cancel := context.WithTimeout(x.t.Context(), x.healLimit())
	defer cancel()
	err := harness.WaitUntil(ctx, 200*time.Millisecond, func(ctx context.Context) error {
		for _, n := range x.c.Nodes {
			x.fatalIfEnded(n)
			x.revive(n)
			s, err := n.Status(ctx)
			if err != nil {
				return err
			}
			if !s.Healthy {
				return fmt.Errorf("node %d: %v", n.ID, s.Problems())
			}
			if err := s.Complete(len(x.c.Nodes)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return x.l.waitAcks(ctx, 3)
}

// finish drains and reads everything.
func (x *chaos) finish(checker *check.Checker) {
	ctx, cancel := context.WithTimeout(x.t.Context(), 3*time.Minute+x.cfg.Duration) // the longer it took, the more there is to read
	defer cancel()
	var deleting sync.WaitGroup
	deleting.Go(func() { x.d.finish(ctx, time.Minute, x.cfg.other() == "") }) // another broker may delete nothing
	if x.tx != nil {
		deleting.Go(func() { x.tx.finish(ctx, time.Minute) })
	}
	flush, cancelFlush := context.WithTimeout(ctx, 30*time.Second)
	defer cancelFlush()
	if err := x.l.finishProducing(flush); err != nil {
		x.l.fatal("idempotent producers got no answer: %v", err)
	}
	hold, cancelHold := context.WithTimeout(ctx, healWithin)
	defer cancelHold()
	if err := harness.WaitUntil(hold, 200*time.Millisecond, func(ctx context.Context) error { return x.l.brokersHold(ctx, x.c.Serving()) }); err != nil {
		x.l.fatal("brokers do not come up to date: %v", err)
	}
	members, cancelMembers := context.WithTimeout(ctx, 2*time.Minute+x.cfg.Duration/4)
	defer cancelMembers()
	x.l.awaitGroup(members)
	reading, cancelReading := context.WithTimeout(ctx, 30*time.Second+x.cfg.Duration/4)
	defer cancelReading()
	x.l.finishReading(reading)
	if err := x.l.dump(ctx, x.c.Serving()); err != nil {
		x.l.fatal("brokers cannot be read: %v", err)
	}
	read := time.Now()
	deleting.Wait()
	x.t.Logf("the checks of deletion and transactions took %s longer than the others", harness.Ms(time.Since(read)))
	if out, err := x.c.Nodes[0].CLI(ctx, "verify", "-o", "json"); err != nil {
		x.l.fatal("lockstep verify: %v %s", err, harness.LastBytes(out, 500))
	}
	x.drain()
	if x.cfg.Segments {
		x.checkLoads(ctx)
	}
	if lines := x.quarantines(); len(lines) > 0 {
		x.l.fatal("%d times a partition was quarantined, first: %s", len(lines), lines[0])
	}
	x.l.report(checker)
	if err := x.log.Flush(); err != nil {
		x.t.Error(err)
	}
	if x.backup != nil {
		if err := x.checkBackup(filepath.Join(x.c.Dir, "history.jsonl")); err != nil {
			x.t.Errorf("the backup: %v", err)
		}
	}
}

// shrink looks for a part of a schedule that still fails, for as long as
// CHAOS_SHRINK says: first halves, then without single faults.
func shrink(t *testing.T, cfg chaosConfig) {
	budget, err := time.ParseDuration(harness.EnvOr("CHAOS_SHRINK", "0s"))
	if err != nil {
		t.Fatalf("CHAOS_SHRINK: %v", err)
	}
	end, tries := time.Now().Add(budget), 0
	failsWith := func(steps []step) bool {
		if len(steps) == 0 || time.Until(end) < cfg.Duration {
			return false
		}
		smaller := cfg
		smaller.Steps = steps
		tries++
		failed := false
		t.Run(fmt.Sprintf("shrink-%d", tries), func(t *testing.T) {
			r, _ := runChaos(t, smaller)
			failed = r.Verdict() == check.Failed
			t.Logf("%d faults: %s", len(steps), r.Verdict())
		})
		return failed
	}
	best := smallest(cfg.Steps, failsWith)
	if tries == 0 {
		return
	}
	cfg.Steps = best
	raw, err := json.MarshalIndent(cfg, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("after %d more runs, %d faults are left that fail:\n%s", tries, len(best), raw)
}
