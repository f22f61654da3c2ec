//go:build e2e

package chaos

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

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
		for l.due(ticker) {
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

// batchCount counts acknowledged batches. If responses are slow, records share a batch.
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
			for seq := int(p); l.due(ticker); {
				if !l.findLeader(topic, p, leader) {
					continue
				}
				if kind := l.sendPlain(name, seq, topic.name, p, leader, timeout); kind != check.OK {
					leader.Close()
				}
				seq += int(topic.partitions)
			}
		})
	}
}

// findLeader points a connection that is not open at a partition's leader, if there is one.
func (l *load) findLeader(topic loadTopic, p int32, leader *harness.KeptConn) bool {
	if leader.Conn != nil {
		return true
	}
	id := l.lookUp(topic, p)
	if id != 0 {
		leader.Addr = l.c.Node(id).KafkaAddr()
	}
	return id != 0
}

// sendPlain sends one record to a node and writes its rows.
func (l *load) sendPlain(name string, seq int, topic string, p int32, leader *harness.KeptConn, timeout time.Duration) check.Kind {
	e := check.Event{Kind: check.Send, Topic: topic, Partition: p, Producer: name, Seq: seq}
	l.log.Add(e)
	batch := harness.FixedBatch(check.Payload(name, seq, topic, p, 80)).Encode()
	got := l.burst(leader, harness.TopicPartition{Topic: topic, Partition: p}, timeout, [][]byte{batch})[0]
	if e.Kind, e.Offset, e.Text = got.Kind, got.Offset, got.Text; e.Kind == check.OK {
		l.batches.Add(1)
	}
	l.outcome(e)
	return e.Kind
}

// burst sends batches at once, and returns the outcome of each: Kind, Offset and Text. The node is
// told the timeout.
func (l *load) burst(conn *harness.KeptConn, to harness.TopicPartition, timeout time.Duration, batches [][]byte) []check.Event {
	ctx, cancel := context.WithTimeout(context.Background(), timeout+500*time.Millisecond)
	defer cancel()
	answers, err := conn.Burst(ctx, to, timeout, batches...)
	if errors.Is(err, harness.ErrWrongResponse) {
		l.fatal("a producer of %s/%d: %v", to.Topic, to.Partition, err)
	}
	outcomes := slices.Repeat([]check.Event{{Kind: check.Info}}, len(batches))
	for i, got := range answers {
		switch {
		case got.ErrorCode == 0:
			outcomes[i] = check.Event{Kind: check.OK, Offset: got.BaseOffset}
		case definite(got.ErrorCode):
			outcomes[i] = check.Event{Kind: check.Fail, Text: harness.CodeName(got.ErrorCode)}
		}
	}
	return outcomes
}

// definite says whether an error code promises that nothing was written. Clients send a
// record again after NOT_LEADER_OR_FOLLOWER, and count on that promise.
func definite(code int16) bool {
	switch code {
	case kerr.RequestTimedOut.Code, kerr.NotEnoughReplicasAfterAppend.Code, kerr.NetworkException.Code, kerr.KafkaStorageError.Code, kerr.UnknownServerError.Code:
		return false
	}
	return true
}

func (l *load) lookUp(topic loadTopic, p int32) int {
	nodes := l.c.Serving()
	for _, i := range rand.Perm(len(nodes)) {
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		md, err := harness.Metadata(ctx, nodes[i].KafkaAddr(), topic.name)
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
