//go:build e2e

package protocol

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// sequenceStep is one batch of a producer.
type sequenceStep struct {
	epoch      int16
	seq, count int32 // a negative count: so many records, in a batch that is too large
}

// producerScripts are what one producer sends to one partition, by what they
// are about. Everything is sent to a bare broker and to Lockstep.
func producerScripts() map[string][]sequenceStep {
	many := func(from, n int32) (out []sequenceStep) {
		for i := range n {
			out = append(out, sequenceStep{0, from + i, 1})
		}
		return out
	}
	return map[string][]sequenceStep{
		"in order":                  {{0, 0, 2}, {0, 2, 3}, {0, 5, 1}},
		"repeats":                   {{0, 0, 2}, {0, 0, 2}, {0, 2, 1}, {0, 0, 2}, {0, 2, 1}, {0, 3, 1}},
		"repeats of five and six":   append(many(0, 6), sequenceStep{0, 0, 1}, sequenceStep{0, 1, 1}, sequenceStep{0, 5, 1}, sequenceStep{0, 6, 1}, sequenceStep{0, 1, 1}),
		"gaps":                      {{0, 0, 2}, {0, 3, 1}, {0, 2, 1}, {0, 1000, 1}, {0, 3, 1}},
		"overlaps":                  {{0, 0, 3}, {0, 0, 2}, {0, 0, 4}, {0, 1, 2}, {0, 2, 1}, {0, 3, 1}},
		"older epoch":               {{3, 0, 1}, {2, 1, 1}, {2, 0, 1}, {0, 0, 1}, {3, 1, 1}},
		"newer epoch":               {{0, 0, 2}, {1, 2, 1}, {1, 0, 1}, {0, 2, 1}, {0, 0, 2}, {1, 0, 1}, {1, 1, 1}, {5, 0, 1}},
		"newer epoch, repeats":      {{0, 0, 1}, {0, 1, 1}, {1, 0, 1}, {1, 0, 1}, {1, 1, 1}, {1, 1, 1}, {1, 0, 1}, {1, 3, 1}},
		"newer epoch, refused":      {{0, 0, 1}, {1, 5, 1}, {0, 1, 1}, {1, 0, 1}},
		"highest epoch":             {{math.MaxInt16, 0, 1}, {0, 0, 1}, {math.MaxInt16, 1, 1}},
		"first epoch is not 0":      {{7, 0, 1}, {7, 1, 1}, {6, 2, 1}},
		"first too large":           {{0, 0, -2}, {0, 2, -1}, {0, 3, 1}, {0, 4, 1}},
		"first too large, again":    {{0, 0, -2}, {0, 0, 1}, {0, 2, 1}, {0, 1, 1}},
		"a later one too large":     {{0, 0, 1}, {0, 1, -1}, {0, 2, 1}, {0, 1, 1}},
		"highest sequences refused": {{0, 0, 1}, {0, math.MaxInt32, 1}, {0, math.MaxInt32 - 1, 5}, {0, 1, 1}},
	}
}

// oneProducer sends batches of one producer id to a partition.
type oneProducer struct {
	addr      func(ctx context.Context) (string, error) // of the leader
	topic     string
	partition int32
	pid       int64
}

// send returns base offset and error code; it asks again where to send to as
// long as that is all that is wrong.
func (p *oneProducer) send(ctx context.Context, version int16, s sequenceStep) (base int64, code int16, err error) {
	b := harness.Batch{ProducerID: p.pid, Epoch: s.epoch, Sequence: s.seq}
	for i := range s.count {
		b.Values = append(b.Values, fmt.Sprint("value ", i))
	}
	for range -s.count {
		b.Values = append(b.Values, strings.Repeat("x", 1<<20))
	}
	raw := b.Encode()
	err = harness.WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) error {
		addr, err := p.addr(ctx)
		if err != nil {
			return err
		}
		req := kmsg.NewPtrProduceRequest()
		req.SetVersion(version)
		req.Acks, req.TimeoutMillis = -1, 5000
		rp := kmsg.NewProduceRequestTopicPartition()
		rp.Partition, rp.Records = p.partition, raw
		rt := kmsg.NewProduceRequestTopic()
		rt.Topic, rt.Partitions = p.topic, append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
		resp, err := harness.RawCall[*kmsg.ProduceResponse](ctx, addr, req)
		if err != nil {
			return err
		}
		got := resp.Topics[0].Partitions[0]
		base, code = got.BaseOffset, got.ErrorCode
		if code == kerr.NotLeaderForPartition.Code || code == kerr.LeaderNotAvailable.Code || code == kerr.UnknownTopicOrPartition.Code {
			return kerr.ErrorForCode(code)
		}
		return nil
	})
	return base, code, err
}

// TestProducerScriptsLikeKafka sends the same batches to a bare Kafka broker and
// to Lockstep, and expects the same responses step by step, in every version of
// Produce. In the middle of every script a proxy that leads is killed and started
// again. (The bare broker is not: after that it knows the last batch of a
// producer and no others.) The difference that is meant is a producer that is
// new to a partition and begins neither with sequence 0 nor after batches that
// were refused for good.
func TestProducerScriptsLikeKafka(t *testing.T) {
	bare := harness.NewBroker(t, harness.RunDir(t)+"/kafka", 11)
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true})
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	scripts := producerScripts()
	names := make([]string, 0, len(scripts))
	for name := range scripts {
		names = append(names, name)
	}
	slices.Sort(names)
	rng := rand.New(rand.NewPCG(uint64(harness.EnvInt(t, "E2E_SEED", 1)), 2))
	for i := range 3 {
		name := fmt.Sprint("random ", i)
		scripts[name], names = randomScript(rng, 60), append(names, name)
	}
	const topic = "scripts"
	parts := int32(len(names))
	if err := harness.CreateLocalTopic(ctx, bare.Addr(), topic, parts); err != nil {
		t.Fatal(err)
	}
	c.CreateTopic(c.Node(1), topic, parts)

	play := func(second bool) {
		for p, name := range names {
			steps := scripts[name]
			half := len(steps) / 2
			kafka := &oneProducer{func(context.Context) (string, error) { return bare.Addr(), nil }, topic, int32(p), 1<<50 + int64(p)}
			ours := &oneProducer{func(ctx context.Context) (string, error) { return c.LeaderAddr(ctx, topic, int32(p), parts) }, topic, int32(p), 1<<50 + int64(p)}
			for i, s := range steps {
				if (i >= half) != second {
					continue
				}
				version := int16(3 + i%9)
				wantBase, wantCode, err := kafka.send(ctx, version, s)
				if err != nil {
					t.Fatalf("%s, step %d at Kafka: %v", name, i, err)
				}
				base, code, err := ours.send(ctx, version, s)
				if err != nil {
					t.Fatalf("%s, step %d: %v", name, i, err)
				}
				if base != wantBase || code != wantCode {
					t.Errorf("%s, step %d, %+v, Produce %d: base offset %d, %v; Kafka says %d, %v",
						name, i, s, version, base, kerr.ErrorForCode(code), wantBase, kerr.ErrorForCode(wantCode))
				}
			}
		}
	}
	play(false)
	led, err := harness.PartitionLeaders(ctx, c.Node(1), topic, parts)
	if err != nil {
		t.Fatal(err)
	}
	killed := c.Node(led[0])
	if err := killed.Proc.Kill9(); err != nil {
		t.Fatal(err)
	}
	killed.StartProxy(t)
	c.WaitHealthy()
	play(true)

	newProducerBeginsAt0(c, ctx, bare)
	initProducerIDs(c, ctx, bare)
	c.Verify()
}

// randomScript is a producer that mostly goes on, and now and then repeats,
// skips, or begins an epoch.
func randomScript(rng *rand.Rand, n int) (out []sequenceStep) {
	next := sequenceStep{count: 1}
	for range n {
		s := next
		s.count = 1 + rng.Int32N(3)
		switch rng.IntN(8) {
		case 0:
			if len(out) > 0 {
				s = out[max(0, len(out)-1-rng.IntN(8))]
			}
		case 1:
			s.seq += 1 + rng.Int32N(3)
		case 2:
			s.epoch, s.seq = s.epoch+int16(rng.IntN(3))-1, 0
			s.epoch = max(s.epoch, 0)
		}
		out = append(out, s)
		if s.epoch > next.epoch && s.seq == 0 || s.epoch == next.epoch && s.seq == next.seq {
			next = sequenceStep{epoch: s.epoch, seq: s.seq + s.count}
		}
	}
	return out
}

// newProducerBeginsAt0 holds the difference that is meant: on a partition that
// has forgotten no producer, an unknown producer cannot begin in the middle
// (KAFKA-15591), where Kafka lets it.
func newProducerBeginsAt0(c *harness.Cluster, ctx context.Context, bare *harness.Broker) {
	t := c.T
	t.Helper()
	const topic = "begins"
	if err := harness.CreateLocalTopic(ctx, bare.Addr(), topic, 1); err != nil {
		t.Fatal(err)
	}
	c.CreateTopic(c.Node(1), topic, 1)
	kafka := &oneProducer{func(context.Context) (string, error) { return bare.Addr(), nil }, topic, 0, 1 << 50}
	ours := &oneProducer{func(ctx context.Context) (string, error) { return c.LeaderAddr(ctx, topic, 0, 1) }, topic, 0, 1 << 50}
	s := sequenceStep{0, 5, 1}
	if base, code, err := kafka.send(ctx, 9, s); err != nil || code != 0 || base != 0 {
		t.Errorf("Kafka, a new producer with sequence 5: base offset %d, %v, %v", base, kerr.ErrorForCode(code), err)
	}
	if _, code, err := ours.send(ctx, 9, s); err != nil || code != outOfOrder {
		t.Errorf("a new producer with sequence 5: %v, %v, want OUT_OF_ORDER_SEQUENCE_NUMBER", kerr.ErrorForCode(code), err)
	}
}

// initProducerIDs compares the responses to InitProducerId without a transactional
// id, but for the ids.
func initProducerIDs(c *harness.Cluster, ctx context.Context, bare *harness.Broker) {
	t := c.T
	t.Helper()
	for _, has := range []struct {
		id    int64
		epoch int16
	}{{-1, -1}, {5, 3}, {5, -1}, {-1, 3}, {5, math.MaxInt16}, {-7, -7}} {
		for version := int16(0); version <= 4; version++ {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.SetVersion(version)
			req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = 1000, has.id, has.epoch
			var want *kmsg.InitProducerIDResponse
			if err := harness.WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) (err error) {
				if want, err = harness.RawCall[*kmsg.InitProducerIDResponse](ctx, bare.Addr(), req); err == nil && want.ErrorCode == kerr.CoordinatorLoadInProgress.Code {
					err = kerr.CoordinatorLoadInProgress // no block of ids yet
				}
				return err
			}); err != nil {
				t.Fatal(err)
			}
			got, err := harness.RawCall[*kmsg.InitProducerIDResponse](ctx, c.Nodes[1].KafkaAddr(), req)
			if err != nil {
				t.Fatal(err)
			}
			if got.ErrorCode != want.ErrorCode || got.ProducerEpoch != want.ProducerEpoch || (got.ProducerID < 0) != (want.ProducerID < 0) {
				t.Errorf("InitProducerId %d of %+v: id %d, epoch %d, %v; Kafka says %d, %d, %v", version, has,
					got.ProducerID, got.ProducerEpoch, kerr.ErrorForCode(got.ErrorCode), want.ProducerID, want.ProducerEpoch, kerr.ErrorForCode(want.ErrorCode))
			}
		}
	}
}
