//go:build e2e

package bench

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// backlogPerSecond is how many bytes of values a consumer's topic has, for each second of the span.
const backlogPerSecond = 32 << 20

// backlog returns a topic that a load has filled, with the same number of records on every side.
func (b *bench) backlog(ctx context.Context, s *side, load report.Load) (*topicLog, int64) {
	each := b.run.Span * backlogPerSecond / load.Record / load.Producers
	records := int64(load.Producers * (each + load.Partitions)) // producers begin with one for each partition
	l := s.backlogs[load]
	if l == nil {
		l = b.newTopic(ctx, s, load.Partitions)
		defer l.close()
		p := b.producers(ctx, l, load)
		p.flood(ctx, samplePatience, each)
		b.settle(ctx, p)
		p.close()
		s.backlogs[load] = l
		b.readAll(ctx, l, records, &wire{}) // the JVM compiles what Fetch needs
	}
	b.spread(s)
	return l, records
}

// consume reads a backlog from its start, again and again for half a span.
func (b *bench) consume(s *side, row report.Row) report.Sample {
	ctx, cancel := context.WithTimeout(b.t.Context(), samplePatience)
	defer cancel()
	l, records := b.backlog(ctx, s, row.Load)
	b.quiet(ctx)
	var w wire
	var read int64
	m := b.startMeter(ctx, s, b.span/2)
	for begin := time.Now(); time.Since(begin) < b.span/2; read += records {
		b.readAll(ctx, l, records, &w)
	}
	sample, seconds := m.stop(read, row.Load.Record)
	w.into(sample, seconds)
	return sample
}

func (b *bench) readAll(ctx context.Context, l *topicLog, records int64, w *wire) {
	cl := b.consumer(l, w)
	defer cl.Close()
	b.poll(ctx, cl, records)
}

// consumer reads all partitions from their start. It uses fetch sessions, and waits as long as
// the Java client does.
func (b *bench) consumer(l *topicLog, w *wire) *kgo.Client {
	cl, err := kgo.NewClient(append(harness.ClientOpts(l.side.Seeds), kgo.ConsumeTopics(l.name), kgo.WithHooks(w),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(500*time.Millisecond))...)
	b.must(err)
	return cl
}

// poll reads exactly so many records.
func (b *bench) poll(ctx context.Context, cl *kgo.Client, records int64) {
	var read int64
	for read < records {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			b.t.Fatalf("after %d of %d records: %v", read, records, err)
		}
		read += int64(fetches.NumRecords())
	}
	if read > records {
		b.t.Fatalf("read %d records, and %d were written", read, records)
	}
}

// traffic counts a consumer's bytes in both directions, while single records arrive one after
// the other on some of its many partitions.
func (b *bench) traffic(s *side, row report.Row) {
	const records = 100
	b.on(s, row.Load.Partitions, func(ctx context.Context, l *topicLog) {
		p := b.producers(ctx, l, row.Load)
		defer p.close()
		var w wire
		cl := b.consumer(l, &w)
		defer cl.Close()
		b.poll(ctx, cl, p.acked.Load())
		for round := -1; round < b.run.Rounds; round++ { // in the first, the sessions learn the new offsets
			w.reset()
			for n := range records {
				p.clients[0].Produce(ctx, p.record(round+1, 7*n), p.done)
				b.flush(ctx, p)
				b.poll(ctx, cl, 1)
			}
			if round >= 0 {
				b.note(s, row, report.Sample{report.Bytes: float64(w.bytes.Load()) / records})
			}
		}
		b.settle(ctx, p)
	})
}
