//go:build e2e

package bench

import (
	"context"
	"fmt"
	"math"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// kill ends all processes of a leader's machine. The pause lasts until every partition has
// acknowledged a record that was sent after that. No round begins after a minute.
func (b *bench) kill(s *side, row report.Row) {
	for round, first := 0, time.Now(); round < b.run.Rounds && time.Since(first) < time.Minute; round++ {
		b.on(s, row.Load.Partitions, func(ctx context.Context, l *topicLog) {
			p := b.producers(ctx, l, row.Load)
			defer p.close()
			id, _, err := l.firstLeader(ctx)
			b.must(err)
			b.quiet(ctx)
			stop := sync.OnceFunc(p.pace(ctx, 1))
			defer stop()
			harness.Pause(ctx, ramp)
			var probes []*kgo.Record
			for n := range p.to {
				probes = append(probes, p.record(0, n))
			}
			victims, begin := s.machine(id), time.Now()
			b.must(signalAll(victims, syscall.SIGKILL))
			for _, r := range p.clients[0].ProduceSync(ctx, probes...) {
				p.done(r.Record, r.Err)
			}
			paused := time.Since(begin)
			stop()
			b.flush(ctx, p)
			b.revive(l, id)
			b.settle(ctx, p)
			b.note(s, row, report.Sample{report.Wait: paused.Seconds()})
		})
	}
}

// revive starts a killed machine again.
func (b *bench) revive(l *topicLog, id int) {
	s := l.side
	for _, v := range s.machine(id) {
		<-v.Done
	}
	if s.Cluster != nil {
		s.Cluster.RestartNode(id)
		s.Cluster.WaitHealthy()
		return
	}
	b.must(s.Natives[id-1].Spawn())
	harness.WaitFor(b.t, "the broker to be in sync again", harness.BrokerReady, l.inSync)
}

// catchUp kills a node, and starts it again much later. All the while the first row's producers
// send half as many records as they can, a window at a time. There is one sample: it takes so long.
func (b *bench) catchUp(s *side, row report.Row) {
	full := b.run.Median(report.FirstRow, s.Name, report.Records)
	if math.IsNaN(full) {
		b.profiles = ""
		full = b.throughput(s, row)[report.Records]
		b.profileAs(s, row)
	}
	load := row.Load
	load.Rate = full / 2
	b.on(s, load.Partitions, func(ctx context.Context, l *topicLog) {
		p := b.producers(ctx, l, load)
		defer p.close()
		b.quiet(ctx)
		stop := sync.OnceFunc(p.pace(ctx, load.Window))
		defer stop()
		harness.Pause(ctx, ramp)
		away := s.Cluster.Node(3)
		b.must(away.Proc.Kill9())
		left, before := time.Now(), p.acked.Load()
		harness.Pause(ctx, report.AwaySpans*b.span)
		reached := float64(p.acked.Load()-before) / time.Since(left).Seconds()
		b.logf("%s: %.0f records/s were offered while the node was away, and %.0f acknowledged", s.What, load.Rate, reached)

		begin := time.Now()
		away.StartProxy(b.t)
		harness.WaitFor(b.t, "the node's admin port", time.Minute, func(ctx context.Context) error { _, err := away.Status(ctx); return err })
		profiled := b.profile(ctx, s, b.span)
		b.must(l.caughtUp(ctx, away.ID, p.acked.Load))
		sample := report.Sample{report.Wait: time.Since(begin).Seconds(), report.Records: reached}
		stop()
		sample[report.Drain] = b.settle(ctx, p).Seconds() * 1000
		sample[report.Peak] = harness.Used(s.proxies()).Peak / (1 << 20)
		p.wire.into(sample, time.Since(left).Seconds())
		profiled()
		b.note(s, row, sample)
		s.Cluster.WaitHealthy()
	})
}

// caughtUp returns when a broker has all offsets that were written a moment ago.
func (l *topicLog) caughtUp(ctx context.Context, id int, written func() int64) error {
	const moment = 250 * time.Millisecond
	return harness.WaitUntil(ctx, moment, func(ctx context.Context) error {
		due := written()
		harness.Pause(ctx, moment)
		held, err := l.recordsOn(ctx, id)
		if err == nil && held < due {
			err = fmt.Errorf("the broker that was away holds %d of %d offsets", held, due)
		}
		return err
	})
}

// transactionsCatchUp suspends a follower's broker, while producers commit to one partition as fast as they can. There is one
// sample. If the broker has not caught up after two minutes, those are its time.
func (b *bench) transactionsCatchUp(s *side, row report.Row) {
	const before, patience = 5 * time.Second, 2 * time.Minute
	b.on(s, row.Load.Partitions, func(ctx context.Context, l *topicLog) {
		p := b.transactionalProducers(l, row.Load)
		defer p.close()
		b.transact(ctx, p, ramp)

		md, err := harness.Metadata(ctx, s.Seeds[0], l.name)
		b.must(err)
		away := s.Cluster.Node(int(md.Topics[0].Partitions[0].Leader)%len(s.nodes()) + 1)
		broker := []*harness.Process{away.Broker.Proc}

		stop := sync.OnceValue(p.keepCommitting(ctx))
		defer func() { _ = stop() }()
		usual := p.rateDuring(func() { harness.Pause(ctx, before) })

		b.must(signalAll(broker, syscall.SIGSTOP))
		without := p.rateDuring(func() { harness.Pause(ctx, report.BrokerAway) })
		b.must(signalAll(broker, syscall.SIGCONT))

		begin := time.Now()
		limited, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		meanwhile := p.rateDuring(func() { err = l.caughtUp(limited, away.ID, p.offsets) })
		sample := report.Sample{report.Wait: time.Since(begin).Seconds(), report.Kept: 100 * meanwhile / usual}
		b.logf("%s: %.0f transactions/s, %.0f without the broker, and %.0f after its return", s.What, usual, without, meanwhile)
		if err != nil {
			b.logf("%s has not caught up: %v", s.What, err)
		}

		b.must(stop())
		b.must(l.drained(ctx, p.offsets()))
		b.note(s, row, sample)
		s.Cluster.WaitHealthy()
		s.Cluster.Verify()
	})
}

// idle is what the mean node uses without clients, before it has seen any load. The sides take turns, because the cost of waking
// up depends on what else runs.
func (b *bench) idle(row report.Row) {
	const settle = 10 * time.Second // after a start, nodes examine their brokers and scrub
	ctx, cancel := context.WithTimeout(b.t.Context(), samplePatience)
	defer cancel()

	var topics []*topicLog
	for _, key := range b.sidesOf(row) {
		topics = append(topics, b.newTopic(ctx, b.wake(key), row.Load.Partitions))
	}
	harness.Pause(ctx, settle)

	delete(b.run.Samples, row.ID) // of a run that broke off in this row
	for round := range b.run.Rounds {
		for _, l := range inTurn(topics, round) {
			b.profileAs(l.side, row)
			b.note(l.side, row, b.idleSample(ctx, l.side))
		}
	}

	for _, l := range topics {
		b.must(l.drop(ctx))
	}
	b.done(row)
}

func (b *bench) idleSample(ctx context.Context, s *side) report.Sample {
	defer b.profile(ctx, s, b.span)()
	ps := s.proxies()
	begin, before := time.Now(), cpuOf(ps)
	harness.Pause(ctx, b.span)

	sample := report.Sample{report.IdleCPU: (cpuOf(ps) - before) / time.Since(begin).Seconds() * 100 / float64(len(ps))}
	for _, p := range ps {
		sample[report.Resident] += float64(harness.ResidentBytes(p.PID)) / (1 << 20) / float64(len(ps))
	}
	return sample
}
