//go:build e2e

package chaos

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// idempotent starts a producer that sends a record to every partition of a
// topic at every tick, whether or not the ones before were answered.
func (l *load) idempotent(name string, topic loadTopic, tick time.Duration, codec kgo.CompressionCodec) {
	l.t.Helper()
	cl, err := kgo.NewClient(append(harness.ClientOpts(l.c.Bootstrap()),
		kgo.ClientID(name), kgo.DefaultProduceTopic(topic.name), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1), kgo.ProducerBatchCompression(codec),
		kgo.ProduceRequestTimeout(time.Second), kgo.RequestTimeoutOverhead(time.Second), kgo.RetryTimeout(time.Minute),
		kgo.WithHooks(&l.batches), kgo.MaxBufferedRecords(2000), kgo.MetadataMaxAge(2*time.Second),
		kgo.ProducerOnDataLossDetected(func(topic string, p int32) {
			l.fatal("producer %s was told that its sequence on %s/%d does not follow what is there", name, topic, p)
		}),
	)...)
	if err != nil {
		l.t.Fatal(err)
	}
	l.clients.clients = append(l.clients.clients, cl)
	l.clients.producing.Go(func() {
		ticker, seq := time.NewTicker(tick), 0
		defer ticker.Stop()
		for {
			select {
			case <-l.clients.stopProducers:
				return
			case <-ticker.C:
			}
			for p := range topic.partitions {
				if cl.BufferedProduceRecords() >= 1500 {
					break // rather than block: the stop must be heard
				}
				e := check.Event{Kind: check.Send, Topic: topic.name, Partition: p, Producer: name, Seq: seq, Idem: true}
				seq++
				l.log.Add(e)
				r := &kgo.Record{Partition: p, Value: []byte(check.Payload(name, e.Seq, topic.name, p, l.payloadSize()))}
				cl.Produce(context.Background(), r, func(r *kgo.Record, err error) {
					e.Kind = check.Info
					if err == nil {
						e.Kind, e.Offset = check.OK, r.Offset
					}
					l.outcome(e)
				})
			}
		}
	})
}

// batchCount counts acknowledged batches. If answers are slow, records share a batch.
type batchCount struct{ atomic.Int64 }

// OnProduceBatchWritten is franz-go's hook.
func (c *batchCount) OnProduceBatchWritten(kgo.BrokerMetadata, string, int32, kgo.ProduceBatchMetrics) {
	c.Add(1)
}

// payloadSize is mostly small, sometimes not.
func (l *load) payloadSize() int {
	switch n := rand.IntN(100); {
	case n == 0 && !l.onlySmall:
		return 20_000 + rand.IntN(80_000)
	case n < 10 && !l.onlySmall:
		return 1000 + rand.IntN(4000)
	default:
		return 60 + rand.IntN(200)
	}
}

// outcome writes a producer's row.
func (l *load) outcome(e check.Event) {
	l.log.Add(e)
	if e.Kind != check.OK {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ends[e.Topic][e.Partition] = max(l.ends[e.Topic][e.Partition], e.Offset+1)
	l.acked[e.Topic][e.Partition]++
	l.wakeLocked()
}

// plain starts a producer that sends each record once, not idempotent, with a
// short timeout, over a connection of its own: no client between could send it
// again. One goroutine per partition.
func (l *load) plain(name string, topic loadTopic, tick, timeout time.Duration) {
	for p := range topic.partitions {
		l.clients.producing.Go(func() {
			ticker, leader := time.NewTicker(tick), &harness.KeptConn{}
			defer ticker.Stop()
			defer leader.Close()
			for seq := int(p); ; {
				select {
				case <-l.clients.stopProducers:
					return
				case <-ticker.C:
				}
				if leader.Conn == nil {
					id := l.lookUp(topic, p)
					if id == 0 {
						continue
					}
					leader.Addr = l.c.Node(id).KafkaAddr()
				}
				if kind := l.sendPlain(name, seq, topic.name, p, leader, timeout); kind != check.OK {
					leader.Close()
				}
				seq += int(topic.partitions)
			}
		})
	}
}

// sendPlain sends one record to a node and writes its rows.
func (l *load) sendPlain(name string, seq int, topic string, p int32, leader *harness.KeptConn, timeout time.Duration) check.Kind {
	e := check.Event{Kind: check.Send, Topic: topic, Partition: p, Producer: name, Seq: seq}
	l.log.Add(e)
	ctx, cancel := context.WithTimeout(context.Background(), timeout+500*time.Millisecond)
	defer cancel()
	value := check.Payload(name, seq, topic, p, 80)
	base, code, err := rawProduceWithin(ctx, leader, topic, p, harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{value}}, timeout)
	switch {
	case err == nil && code == 0:
		e.Kind, e.Offset = check.OK, base
		l.batches.Add(1)
	case err == nil && definite(code):
		e.Kind = check.Fail
	default:
		e.Kind = check.Info
	}
	l.outcome(e)
	return e.Kind
}

// definite says whether an error code promises that nothing was written. A
// leader that is lost and a time that is up promise nothing.
func definite(code int16) bool {
	switch code {
	case 5, 6, 7, 13, 14, 15, 16, 19, 20, 41, 56, -1:
		return false
	}
	return true
}

// rawProduceWithin is harness.RawProduce with a timeout that the server is told.
func rawProduceWithin(ctx context.Context, to *harness.KeptConn, topic string, partition int32, b harness.Batch, timeout time.Duration) (base int64, code int16, err error) {
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(9)
	req.Acks, req.TimeoutMillis = -1, int32(timeout.Milliseconds())
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition, p.Records = partition, b.Encode()
	tp := kmsg.NewProduceRequestTopic()
	tp.Topic, tp.Partitions = topic, append(tp.Partitions, p)
	req.Topics = append(req.Topics, tp)
	answer, err := to.RoundTrip(ctx, req)
	if err != nil {
		return 0, 0, err
	}
	resp := answer.(*kmsg.ProduceResponse)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, 0, errors.New("produce answer does not name the one partition asked for")
	}
	got := resp.Topics[0].Partitions[0]
	return got.BaseOffset, got.ErrorCode, nil
}

func (l *load) lookUp(topic loadTopic, p int32) int {
	for _, i := range rand.Perm(len(l.c.Nodes)) {
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		md, err := harness.Metadata(ctx, l.c.Nodes[i].KafkaAddr(), topic.name)
		cancel()
		if err != nil {
			continue
		}
		for _, part := range md.Topics[0].Partitions {
			if part.Partition == p && part.ErrorCode == 0 && part.Leader > 0 {
				return int(part.Leader)
			}
		}
	}
	return 0
}
