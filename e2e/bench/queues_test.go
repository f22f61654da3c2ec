//go:build e2e

package bench

import (
	"context"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// fed runs f with a share group on a new topic, while the row's producers send.
func (b *bench) fed(s *side, row report.Row, f func(w *workers)) {
	b.on(s, row.Load.Partitions, func(ctx context.Context, l *topicLog) {
		p := b.producers(ctx, l, row.Load)
		defer p.close()
		w := b.newWorkers(ctx, l)
		defer w.close()
		defer p.pace(ctx, 1)()
		f(w)
	})
}

// accept has one member wait for the confirmation of each poll. Like Java's, it fetches nothing meanwhile.
func (b *bench) accept(s *side, row report.Row) report.Sample {
	sample := report.Sample{}
	b.fed(s, row, func(w *workers) {
		var took harness.Latencies
		begin := time.Now()
		w.add(func(cl *kgo.Client, _ kgo.Fetches) {
			asked := time.Now()
			cl.MarkAcks(kgo.AckAccept)
			if cl.FlushAcks(w.ctx) == nil {
				took.Add(time.Since(asked))
			}
		}, kgo.ShareMaxRecordsStrict(), w.mustBeConfirmed())
		w.awaitRecords()
		sample[report.Wait] = time.Since(begin).Seconds()
		harness.Pause(w.ctx, b.span)
		sample[report.P50] = took.At(0.5)
	})
	return sample
}

func (w *workers) mustBeConfirmed() kgo.Opt {
	return kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		if err := results.Error(); err != nil && w.ctx.Err() == nil {
			w.b.t.Errorf("%s: an accept failed: %v", w.log.side.What, err)
		}
	})
}

// drain has eight members accept a backlog, for a span or until half of it is gone. They work slowly
// until all have records.
func (b *bench) drain(s *side, row report.Row) report.Sample {
	ctx, cancel := context.WithTimeout(b.t.Context(), samplePatience)
	defer cancel()
	l, records := b.backlog(ctx, s, row.Load)
	w := b.newWorkers(ctx, l)
	defer w.close()
	waiting, begin := context.WithCancel(w.ctx)
	draining, end := context.WithCancel(w.ctx)
	defer end()
	var counted wire
	var taken atomic.Int64
	for range 8 {
		w.add(func(_ *kgo.Client, got kgo.Fetches) {
			if !harness.Pause(waiting, 500*time.Millisecond) && taken.Add(int64(got.NumRecords())) > records/2 {
				end()
			}
		}, kgo.ShareMaxRecords(row.Poll), kgo.WithHooks(&counted), w.mustBeConfirmed())
	}
	w.awaitRecords()
	m := b.startMeter(ctx, s, b.span)
	counted.reset()
	begin()
	harness.Pause(draining, b.span)
	n, bytes := taken.Load(), counted.bytes.Load()
	sample, _ := m.stop(n, row.Load.Record)
	sample.Set(report.Bytes, float64(bytes)/float64(n))
	return sample
}

// hang compares the rate of three members before and after a fourth stops with records in its hands. Each needs
// a millisecond for five records.
func (b *bench) hang(s *side, row report.Row) report.Sample {
	ctx, cancel := context.WithTimeout(b.t.Context(), samplePatience)
	defer cancel()
	l, _ := b.backlog(ctx, s, row.Load)
	w := b.newWorkers(ctx, l)
	defer w.close()
	var hangs atomic.Bool
	var others atomic.Int64
	for i := range 4 {
		w.add(func(_ *kgo.Client, got kgo.Fetches) {
			harness.Pause(w.ctx, time.Duration(got.NumRecords())*time.Millisecond/5)
			if i > 0 {
				others.Add(int64(got.NumRecords()))
			} else if hangs.Load() {
				<-w.ctx.Done()
			}
		}, kgo.ShareMaxRecords(row.Poll))
	}
	w.awaitRecords()
	inASpan := func() float64 {
		others.Store(0)
		harness.Pause(ctx, b.span)
		return float64(others.Load())
	}
	before := inASpan()
	hangs.Store(true)
	return report.Sample{report.Kept: 100 * inASpan() / before}
}

// death kills one of three members, and waits until the others have got the records of its last poll.
func (b *bench) death(s *side, row report.Row) (sample report.Sample) {
	b.fed(s, row, func(w *workers) {
		var held sync.Map
		var left atomic.Int64
		var doomed atomic.Bool
		holds, again := make(chan struct{}), make(chan struct{})
		place := func(r *kgo.Record) [2]int64 { return [2]int64{int64(r.Partition), r.Offset} }
		kill := w.add(func(_ *kgo.Client, got kgo.Fetches) {
			if doomed.Load() {
				got.EachRecord(func(r *kgo.Record) { held.Store(place(r), left.Add(1)) })
				close(holds)
				<-w.ctx.Done()
			}
		})
		for range 2 {
			w.add(func(_ *kgo.Client, got kgo.Fetches) {
				got.EachRecord(func(r *kgo.Record) {
					if _, was := held.LoadAndDelete(place(r)); was && left.Add(-1) == 0 {
						close(again)
					}
				})
			})
		}
		w.awaitRecords()
		harness.Pause(w.ctx, 6*time.Second) // a heartbeat tells each member its final assignment
		doomed.Store(true)
		w.await("records to die with", holds)
		begin := time.Now()
		kill()
		w.await("the dead member's records", again)
		sample = report.Sample{report.Wait: time.Since(begin).Seconds()}
	})
	return sample
}

// queueKill ends all processes of a leader's machine. The pause lasts until every partition has delivered a
// record that was sent after that, and has then confirmed an accept.
func (b *bench) queueKill(s *side, row report.Row) (sample report.Sample) {
	b.fed(s, row, func(w *workers) {
		var killed atomic.Pointer[time.Time]
		var delivered, confirmed atomic.Uint64 // a bit for each partition
		again := make(chan struct{})
		done := sync.OnceFunc(func() { close(again) })
		w.add(func(_ *kgo.Client, got kgo.Fetches) {
			got.EachRecord(func(r *kgo.Record) {
				if at := killed.Load(); at != nil && r.Timestamp.After(*at) {
					delivered.Or(1 << r.Partition)
				}
			})
		}, kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			for _, r := range results {
				if r.Err == nil {
					confirmed.Or(delivered.Load() & (1 << r.Partition))
				}
			}
			if confirmed.Load() == 1<<row.Load.Partitions-1 {
				done()
			}
		}))
		w.awaitRecords()
		harness.Pause(w.ctx, b.span)
		id, _, err := w.log.firstLeader(w.ctx)
		b.must(err)
		b.must(signalAll(s.machine(id), syscall.SIGKILL))
		killed.Store(new(time.Now()))
		if s.Cluster == nil {
			// A native cluster does not always confirm again. That is its figure, and no fault of the run.
			defer time.AfterFunc(time.Minute, done).Stop()
		}
		w.await("confirmed accepts", again)
		sample = report.Sample{report.Wait: time.Since(*killed.Load()).Seconds()}
		b.revive(w.log, id)
	})
	return sample
}

// briefly takes a sample in each round, but begins none after 30 s: a native cluster waits for timeouts.
func (b *bench) briefly(measure func(*side, report.Row) report.Sample) func(*side, report.Row) {
	return func(s *side, row report.Row) {
		for round, begin := 0, time.Now(); round < b.run.Rounds && time.Since(begin) < 30*time.Second; round++ {
			b.note(s, row, measure(s, row))
		}
	}
}
