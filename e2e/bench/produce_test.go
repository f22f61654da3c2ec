//go:build e2e

package bench

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// ramp is the load before a sample, which fills pools and buffers.
const ramp = 400 * time.Millisecond

// measured runs send twice, and measures the second time. The clock starts with nothing under
// way, and stops when every broker has every record: a follower's backlog counts as not done.
func (b *bench) measured(ctx context.Context, p *producers, send func(time.Duration)) report.Sample {
	b.quiet(ctx)
	send(ramp)
	b.settle(ctx, p)
	p.wire.reset()
	p.lat = &harness.Latencies{}
	before := p.acked.Load()
	m := b.startMeter(ctx, p.log.side, b.span)
	send(b.span)
	drain := b.settle(ctx, p)
	s, seconds := m.stop(p.acked.Load()-before, p.load.Record)
	p.wire.into(s, seconds)
	s[report.Drain], s[report.P50], s[report.P99] = drain.Seconds()*1000, p.lat.At(0.5), p.lat.At(0.99)
	b.must(p.log.inSync(ctx))
	return s
}

func (b *bench) throughput(s *side, row report.Row) (sample report.Sample) {
	b.on(s, row.Load.Partitions, func(ctx context.Context, l *topicLog) {
		p := b.producers(ctx, l, row.Load)
		defer p.close()
		sample = b.measured(ctx, p, func(d time.Duration) { p.flood(ctx, d, 0) })
		if s.Cluster != nil && !s.verified[row.Load] { // it reads everything again, so once for a row
			s.Cluster.Verify()
			s.verified[row.Load] = true
		}
	})
	return sample
}

// latency sends single records at a rate. With a slow or far follower, it leaves out the partitions
// that this one leads.
func (b *bench) latency(s *side, row report.Row) (sample report.Sample) {
	if row.Load.Consumed {
		return b.delivery(s, row)
	}
	b.on(s, row.Load.Partitions, func(ctx context.Context, l *topicLog) {
		p := b.producers(ctx, l, row.Load)
		defer p.close()
		var slow []*harness.Process
		if row.Kind == report.SlowFollower {
			id, follows, err := l.firstLeader(ctx)
			b.must(err)
			slow, p.to = s.machine(id), follows
		}
		if row.Far > 0 {
			b.pauseNear(ctx, p)
			p.to = b.ledNear(ctx, l)
		}
		sample = b.measured(ctx, p, func(d time.Duration) {
			defer b.stutter(ctx, slow)()
			p.paceFor(ctx, d)
		})
	})
	return sample
}

// stall is too short for either cluster to give up on a member.
const stall = 50 * time.Millisecond

// stutter stops processes for every other stall, until stop is called.
func (b *bench) stutter(ctx context.Context, ps []*harness.Process) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for len(ps) > 0 && ctx.Err() == nil {
			for _, sig := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
				if err := signalAll(ps, sig); err != nil {
					b.t.Error(err)
				}
				harness.Pause(ctx, stall)
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// What ProducerPerformance prints.
var (
	perfP50      = regexp.MustCompile(`steady state .* (\d+) ms 50th`)
	perfP99      = regexp.MustCompile(`steady state .* (\d+) ms 99th`)
	perfBatch    = regexp.MustCompile(`producer-metrics:batch-size-avg:\S+\s+: ([\d.]+)`)
	perfRequests = regexp.MustCompile(`producer-metrics:request-total:\S+\s+: ([\d.]+)`)
)

// perfTest runs Kafka's own tool. The first half of its records warms up its JVM, and the second
// is timed at the brokers. The tool's own steady state begins with 32 MiB still in its buffer,
// which costs a slower side more. CPU and requests are those of the whole run. The tool counts
// records, not time, so their number comes from this side's last rate.
func (b *bench) perfTest(s *side, row report.Row) (sample report.Sample) {
	const firstGuess = 50_000 // records a second
	b.on(s, row.Load.Partitions, func(ctx context.Context, l *topicLog) {
		if s.perfRate == 0 {
			s.perfRate = firstGuess
		}
		half := int64(s.perfRate * b.span.Seconds())
		d, out := harness.Kafka(b.t), harness.NewLines()
		cmd := exec.Command(d.Java, slices.Concat(d.JVMFlags(512, filepath.Join(s.brokers()[0].Dir, "perf-test.log")), harness.BenchJVM,
			[]string{"-Duser.language=en", "org.apache.kafka.tools.ProducerPerformance", "--bootstrap-server", strings.Join(s.Seeds, ","), "--topic", l.name,
				"--record-size", strconv.Itoa(row.Load.Record), "--throughput", "-1", "--print-metrics",
				"--num-records", fmt.Sprint(2 * half), "--warmup-records", fmt.Sprint(half)})...)
		cmd.Stdout, cmd.Stderr = out, out
		b.quiet(ctx)
		m := b.startMeter(ctx, s, 2*b.span)
		tool, err := harness.StartProcess("producer-perf-test", cmd)
		b.must(err)
		running, ended := context.WithCancel(ctx)
		defer ended()
		go func() { <-tool.Done; ended() }()
		var from time.Time
		var before int64
		if err := harness.WaitUntil(running, 200*time.Millisecond, func(ctx context.Context) (err error) {
			from = time.Now()
			if before, err = l.recordsAnywhere(ctx); err == nil && (before < half || before == 2*half) {
				err = fmt.Errorf("%d of %d records are written", before, 2*half)
			}
			return err
		}); err != nil {
			b.t.Fatalf("the second half of producer-perf-test was not seen: %v\n%s", err, harness.LastBytes(out.Text(), 4000))
		}
		_ = out.WaitFor(running, func(lines []string) bool { return slices.ContainsFunc(lines, perfP99.MatchString) }) // figure fails without it
		figure := func(re *regexp.Regexp) float64 {
			found := re.FindStringSubmatch(out.Text())
			if found == nil {
				b.t.Fatalf("producer-perf-test printed nothing like %s:\n%s", re, harness.LastBytes(out.Text(), 4000))
			}
			v, err := strconv.ParseFloat(found[1], 64)
			b.must(err)
			return v
		}
		p50, p99, acked := figure(perfP50), figure(perfP99), time.Now()
		b.must(l.drained(ctx, 2*half))
		drain := time.Since(acked).Seconds()
		s.perfRate = float64(2*half-before) / time.Since(from).Seconds()
		b.must(tool.Wait(ctx))
		var seconds float64
		sample, seconds = m.stop(2*half, row.Load.Record)
		sample[report.Records], sample[report.MiB], sample[report.Drain] = s.perfRate, s.perfRate*float64(row.Load.Record)/(1<<20), drain*1000
		sample[report.Batch], sample[report.Requests] = figure(perfBatch), figure(perfRequests)/seconds
		sample[report.P50], sample[report.P99] = p50, p99
		b.must(l.inSync(ctx))
	})
	return sample
}
