//go:build e2e

package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// transactional is producers with a transactional id each.
type transactional struct {
	*producers
	markers atomic.Int64
	whole   *harness.Latencies // from a transaction's first record to its commit
}

func (b *bench) transactionalProducers(l *topicLog, load report.Load) *transactional {
	p := b.newProducers(l, load, func(i int) []kgo.Opt { return []kgo.Opt{kgo.TransactionalID(fmt.Sprint(l.name, "-", i))} })
	return &transactional{producers: p}
}

// commit runs one transaction of producer i. It has a record for each partition, and more until the
// time is over.
func (p *transactional) commit(ctx context.Context, i int, span time.Duration) error {
	cl, begin := p.clients[i], time.Now()
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	for n := 0; n < len(p.to) || n%64 != 0 && span > time.Nanosecond || time.Since(begin) < span; n++ {
		cl.Produce(ctx, p.record(i, n), p.done)
	}
	if err := cl.Flush(ctx); err != nil {
		return err
	}
	flushed := time.Now()
	err := cl.EndTransaction(ctx, kgo.TryCommit)
	p.lat.Add(time.Since(flushed))
	p.whole.Add(time.Since(begin))
	p.markers.Add(int64(len(p.to)))
	return err
}

// transact has every producer commit for a time, and returns when all brokers hold all of it. At
// a rate, a transaction has one record for each partition, and the next one waits for its time.
func (b *bench) transact(ctx context.Context, p *transactional, span time.Duration) {
	p.lat, p.whole = &harness.Latencies{}, &harness.Latencies{}
	begin, errs := time.Now(), make([]error, len(p.clients))
	var wg sync.WaitGroup
	for i := range p.clients {
		wg.Go(func() {
			for n := i; errs[i] == nil && time.Since(begin) < span; n += len(p.clients) {
				if p.load.Rate == 0 {
					errs[i] = p.commit(ctx, i, p.load.Transaction)
					continue
				}
				harness.Pause(ctx, time.Until(begin.Add(time.Duration(float64(n)/p.load.Rate*float64(time.Second)))))
				errs[i] = p.commit(ctx, i, 0)
			}
		})
	}
	wg.Wait()
	b.must(errors.Join(errs...))
	b.flush(ctx, p.producers)
	b.must(p.log.drained(ctx, p.offsets()))
}

// offsets counts the acknowledged records and their markers.
func (p *transactional) offsets() int64 { return p.acked.Load() + p.markers.Load() }

// keepCommitting has every producer commit one small transaction after the other, until stop is called.
func (p *transactional) keepCommitting(ctx context.Context) (stop func() error) {
	var over atomic.Bool
	var wg sync.WaitGroup
	errs := make([]error, len(p.clients))
	for i := range p.clients {
		wg.Go(func() {
			for errs[i] == nil && !over.Load() {
				errs[i] = p.commit(ctx, i, 0)
			}
		})
	}

	return func() error {
		over.Store(true)
		wg.Wait()
		return errors.Join(errs...)
	}
}

// rateDuring returns the transactions a second while wait runs.
func (p *transactional) rateDuring(wait func()) float64 {
	begin, before := time.Now(), p.markers.Load()
	wait()
	return float64(p.markers.Load()-before) / float64(len(p.to)) / time.Since(begin).Seconds()
}

// transactions measures as measured does.
func (b *bench) transactions(s *side, row report.Row) (sample report.Sample) {
	b.on(s, row.Load.Partitions, func(ctx context.Context, l *topicLog) {
		p := b.transactionalProducers(l, row.Load)
		defer p.close()
		b.quiet(ctx)
		b.transact(ctx, p, ramp)
		p.wire.reset()
		before := p.acked.Load()
		m := b.startMeter(ctx, s, b.span)
		b.transact(ctx, p, b.span)
		var seconds float64
		sample, seconds = m.stop(p.acked.Load()-before, p.load.Record)
		p.wire.into(sample, seconds)
		sample[report.P50], sample[report.P99], sample[report.Transaction] = p.lat.At(0.5), p.lat.At(0.99), p.whole.At(0.5)
		b.must(l.inSync(ctx))
	})
	return sample
}
