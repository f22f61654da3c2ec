//go:build e2e

package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/links"
)

// batchHeader is what a batch has beside its records, which franz-go does not count.
const batchHeader = 61

var codecs = map[string]kgo.CompressionCodec{"": kgo.NoCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}

// benchValues are values to be sent in turn, all different; half of each repeats
// where they are to be compressed.
func benchValues(load report.Load) [][]byte {
	values := make([][]byte, min(4<<20/load.Record, 1<<16))
	r := rand.NewChaCha8([32]byte{1})
	for i := range values {
		b := make([]byte, load.Record)
		_, _ = r.Read(b)
		if load.Codec != "" {
			for j := len(b) / 2; j < len(b); j++ {
				b[j] = 'x'
			}
		}
		values[i] = b
	}
	return values
}

// wire counts what clients send and receive. It is a hook of franz-go.
type wire struct{ batches, batchBytes, records, requests, bytes atomic.Int64 }

func (w *wire) batch(records, bytes int) {
	w.batches.Add(1)
	w.records.Add(int64(records))
	w.batchBytes.Add(int64(bytes + batchHeader))
}

func (w *wire) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, m kgo.ProduceBatchMetrics) {
	w.batch(m.NumRecords, m.CompressedBytes)
}

func (w *wire) OnFetchBatchRead(_ kgo.BrokerMetadata, _ string, _ int32, m kgo.FetchBatchMetrics) {
	w.batch(m.NumRecords, m.CompressedBytes)
}

func (w *wire) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, bytes int, _, _ time.Duration, _ error) {
	w.bytes.Add(int64(bytes))
	if key == int16(kmsg.Produce) || key == int16(kmsg.Fetch) {
		w.requests.Add(1)
	}
}

func (w *wire) OnBrokerRead(_ kgo.BrokerMetadata, _ int16, bytes int, _, _ time.Duration, _ error) {
	w.bytes.Add(int64(bytes))
}

func (w *wire) reset() {
	for _, n := range []*atomic.Int64{&w.batches, &w.batchBytes, &w.records, &w.requests, &w.bytes} {
		n.Store(0)
	}
}

// into adds what was counted in so many seconds to a sample.
func (w *wire) into(s report.Sample, seconds float64) {
	s.Set(report.Batch, float64(w.batchBytes.Load())/float64(w.batches.Load()))
	s.Set(report.BatchRecords, float64(w.records.Load())/float64(w.batches.Load()))
	s.Set(report.Requests, float64(w.requests.Load())/seconds)
}

// producers are idempotent clients without linger, each of which sends to the partitions in turn.
type producers struct {
	load    report.Load
	log     *topicLog
	to      []int32 // partitions
	values  [][]byte
	clients []*kgo.Client
	wire    wire
	acked   atomic.Int64
	failure atomic.Pointer[error]
	lat     *harness.Latencies // replaced only while nothing is under way
}

// newProducers gives each client the options that more returns for it.
func (b *bench) newProducers(l *topicLog, load report.Load, more func(i int) []kgo.Opt) *producers {
	p := &producers{load: load, log: l, values: benchValues(load), lat: &harness.Latencies{}}
	for partition := range int32(load.Partitions) {
		p.to = append(p.to, partition)
	}
	for i := range load.Producers {
		cl, err := kgo.NewClient(append(append(harness.ClientOpts(l.side.Seeds), more(i)...), kgo.DefaultProduceTopic(l.name), kgo.WithHooks(&p.wire),
			kgo.ProducerBatchCompression(codecs[load.Codec]), kgo.ProducerLinger(0), kgo.MaxBufferedRecords(load.Window),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))...)
		b.must(err)
		p.clients = append(p.clients, cl)
	}
	return p
}

// producers returns when each has written to each partition: connections and producer ids
// are not what is measured.
func (b *bench) producers(ctx context.Context, l *topicLog, load report.Load) *producers {
	p := b.newProducers(l, load, func(int) []kgo.Opt { return b.clientTimes.options() })
	var wg sync.WaitGroup
	for i, cl := range p.clients {
		wg.Go(func() {
			for n := range p.to {
				cl.Produce(ctx, p.record(i, n), p.done)
			}
		})
	}
	wg.Wait()
	b.settle(ctx, p)
	return p
}

func (p *producers) close() {
	var wg sync.WaitGroup
	for _, cl := range p.clients {
		wg.Go(cl.Close)
	}
	wg.Wait()
}

// record is the nth of producer i.
func (p *producers) record(i, n int) *kgo.Record {
	return &kgo.Record{Value: p.values[(i*1009+n)%len(p.values)], Partition: p.to[(i+n)%len(p.to)]}
}

func (p *producers) done(_ *kgo.Record, err error) {
	if err == nil {
		p.acked.Add(1)
		return
	}
	failure := err // a copy, so that only a failure allocates
	p.failure.CompareAndSwap(nil, &failure)
}

// timed is done for a record whose latency counts from due.
func (p *producers) timed(due time.Time) func(*kgo.Record, error) {
	lat := p.lat
	return func(r *kgo.Record, err error) {
		lat.Add(time.Since(due))
		p.done(r, err)
	}
}

// flood sends as fast as records are acknowledged: for a time, or so many of each producer.
func (p *producers) flood(ctx context.Context, span time.Duration, each int) {
	var over atomic.Bool
	defer time.AfterFunc(span, func() { over.Store(true) }).Stop()
	var wg sync.WaitGroup
	for i, cl := range p.clients {
		wg.Go(func() {
			done := p.done
			for n := 0; !over.Load() && (each == 0 || n < each); n++ {
				if n%67 == 0 { // a prime, so that all partitions are timed
					cl.Produce(ctx, p.record(i, n), p.timed(time.Now()))
				} else {
					cl.Produce(ctx, p.record(i, n), done)
				}
			}
		})
	}
	wg.Wait()
}

// pace has the producers send a burst each in turn, at the load's rate, until stop is called.
// The times are random, and the same for every side. They do not wait for acknowledgements,
// and latency counts from when a burst was due.
func (p *producers) pace(ctx context.Context, burst int) (stop func()) {
	var over atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		timer, err := links.NewTimer() // a late one would be added to every side's latency, and hide the difference
		if err != nil {
			p.done(nil, err)
			return
		}
		defer timer.Close()
		random, due, done := rand.New(rand.NewPCG(1, 1)), time.Now(), p.done
		for turn := 0; !over.Load(); turn++ {
			due = due.Add(time.Duration(random.ExpFloat64() * float64(burst) / p.load.Rate * float64(time.Second)))
			if err := timer.Until(due); err != nil {
				p.done(nil, fmt.Errorf("wait for a timer: %w", err))
				return
			}
			i, first := turn%len(p.clients), turn/len(p.clients)*burst
			r := p.record(i, first)
			if p.load.Consumed {
				stamp(r, due)
			}
			p.clients[i].Produce(ctx, r, p.timed(due))
			for n := 1; n < burst; n++ {
				p.clients[i].Produce(ctx, p.record(i, first+n), done)
			}
		}
	})
	return func() {
		over.Store(true)
		wg.Wait()
	}
}

func (p *producers) paceFor(ctx context.Context, span time.Duration) {
	defer p.pace(ctx, 1)()
	harness.Pause(ctx, span)
}

// flush waits for every acknowledgement. A record that failed fails the run.
func (b *bench) flush(ctx context.Context, p *producers) {
	for _, cl := range p.clients {
		b.must(cl.Flush(ctx))
	}
	if err := p.failure.Load(); err != nil {
		b.t.Fatalf("%s: a record failed: %v", p.log.side.What, *err)
	}
}

// settle waits until every broker holds exactly what was acknowledged, and returns how long
// that took after the last acknowledgement.
func (b *bench) settle(ctx context.Context, p *producers) time.Duration {
	b.flush(ctx, p)
	begin := time.Now()
	b.must(p.log.drained(ctx, p.log.earlier+p.acked.Load()))
	return time.Since(begin)
}
