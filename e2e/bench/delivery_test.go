//go:build e2e

package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// origin makes the times in records independent of the wall clock.
var origin = time.Now()

// stampEnd follows a stamp, so that it can be found in the bytes of a request.
var stampEnd = []byte("\xffstamped")

// stamp replaces the first bytes of a record's value with the time at which it is due.
func stamp(r *kgo.Record, due time.Time) {
	value := binary.BigEndian.AppendUint64(make([]byte, 0, len(r.Value)), uint64(due.Sub(origin)))
	value = append(value, stampEnd...)
	r.Value = append(value, r.Value[len(value):]...)
}

// follower is a consumer at the end of a topic.
type follower struct {
	delays   harness.Latencies
	received atomic.Int64
	stop     func()
}

// follow starts a consumer behind the records that have been acknowledged.
func (b *bench) follow(ctx context.Context, p *producers) *follower {
	from := make(map[int32]kgo.Offset)
	for id := range p.log.conns {
		ends, err := p.log.endsAt(ctx, id+1)
		b.must(err)
		for partition, end := range ends {
			if end > 0 { // a native broker knows only those that it leads
				from[int32(partition)] = kgo.NewOffset().At(end)
			}
		}
	}
	times := b.clientTimes
	cl, err := kgo.NewClient(append(slices.Concat(harness.ClientOpts(p.log.side.Seeds), times.options()), kgo.FetchMaxWait(500*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{p.log.name: from}))...)
	b.must(err)

	f := new(follower)
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				f.delays.Add(time.Since(origin) - time.Duration(binary.BigEndian.Uint64(r.Value)))
				times.noteConsumed(r)
				f.received.Add(1)
			})
		}
	})
	f.stop = func() {
		cancel()
		wg.Wait()
		cl.Close()
	}
	return f
}

// await returns when the consumer has exactly so many records.
func (f *follower) await(ctx context.Context, records int64) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return harness.WaitUntil(ctx, time.Millisecond, func(context.Context) error {
		if got := f.received.Load(); got != records {
			return fmt.Errorf("the consumer has %d of %d records", got, records)
		}
		return nil
	})
}

// migratedTopic returns a side's topic that had records before the cluster took it over. It stays for all samples.
func (b *bench) migratedTopic(ctx context.Context, s *side, partitions int) *topicLog {
	key := report.Load{Partitions: partitions, Consumed: true}
	if s.backlogs[key] == nil {
		stored := b.seeded(ctx, s, report.Stored{MiB: 1, Partitions: partitions, BatchRecords: 10, Record: 100})
		s.backlogs[key], stored.earlier = stored.topicLog, stored.ends
	}
	b.spread(s)
	return s.backlogs[key]
}

// delivery is latency on a migrated topic, with a consumer at its end.
func (b *bench) delivery(s *side, row report.Row) report.Sample {
	return b.deliver(s, row, func(ctx context.Context, p *producers, d time.Duration) { p.paceFor(ctx, d) })
}

// deliver is delivery with a function that sends for a time.
func (b *bench) deliver(s *side, row report.Row, send func(context.Context, *producers, time.Duration)) report.Sample {
	ctx, cancel := context.WithTimeout(b.t.Context(), samplePatience)
	defer cancel()
	l := b.migratedTopic(ctx, s, row.Load.Partitions)
	p := b.producers(ctx, l, row.Load)
	defer p.close()
	f, unread := b.follow(ctx, p), p.acked.Load()
	defer f.stop()

	sample := b.measured(ctx, p, func(d time.Duration) {
		b.must(f.await(ctx, p.acked.Load()-unread))
		f.delays.Reset()
		send(ctx, p, d)
	})
	b.must(f.await(ctx, p.acked.Load()-unread))
	sample[report.Delivery] = f.delays.At(0.5)
	l.earlier += p.acked.Load()
	return sample
}
