//go:build e2e

package compat

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// goSteady is a client of Steady.java in this process.
type goSteady struct {
	*steady
	crowd *crowd
	name  string
	opts  []kgo.Opt

	mu   sync.Mutex
	next map[int32]int64
}

func (s *steady) startInGo(c *crowd, opts []kgo.Opt) {
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)

	for _, name := range c.clients {
		g := &goSteady{steady: s, crowd: c, name: name, opts: opts, next: make(map[int32]int64)}
		run := map[string]func(context.Context) error{
			libFranz + "producer": g.produce, libFranz + "transactions": g.transact, libFranz + "consumer": g.consume, libFranz + "commits": g.consume,
			libSarama + "producer": g.produceWithSarama, libSarama + "consumer": g.consumeWithSarama,
		}[c.library+roleOf(name)]

		g.say("began", 0)
		running.Go(func() {
			if err := run(s.t.Context()); s.t.Context().Err() == nil {
				s.t.Logf("%s %s has ended: %v", c.library, name, err)
				g.say("failed", 0)
			}
		})
	}
}

func (g *goSteady) say(what any, number int) {
	if g.t.Context().Err() == nil {
		fmt.Fprintf(g.crowd.lines, "%s %v %d %d\n", g.name, what, time.Now().UnixMilli(), number)
	}
}

func (g *goSteady) value(number int) []byte {
	return fmt.Appendf(nil, "%s %s %d", g.crowd.tag(), g.name, number)
}

// checkOffset says if the consumer has missed a record.
func (g *goSteady) checkOffset(partition int32, offset int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if next, known := g.next[partition]; known && offset > next {
		g.say("failed", int(offset))
	}
	g.next[partition] = offset + 1
}

func (g *goSteady) franz(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	opts = append(opts, kgo.SeedBrokers(g.seeds...), kgo.WithContext(ctx), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return kgo.NewClient(append(opts, g.opts...)...)
}

func (g *goSteady) records(number int) (all []*kgo.Record) {
	for _, p := range usedBy(g.name, g.partitions) {
		all = append(all, &kgo.Record{Topic: g.written, Partition: p, Value: g.value(number)})
	}
	return all
}

func (g *goSteady) produce(ctx context.Context) error {
	cl, err := g.franz(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()

	for n := 0; harness.Pause(ctx, steadyEvery); n++ {
		for _, r := range g.records(n) {
			cl.Produce(ctx, r, func(r *kgo.Record, err error) {
				if err != nil {
					g.say("failed", n)
					return
				}
				g.say(r.Partition, n)
			})
		}
	}
	return nil
}

func (g *goSteady) transact(ctx context.Context) error {
	id, n := rand.Text(), 0
	for ctx.Err() == nil {
		cl, err := g.franz(ctx, kgo.TransactionalID(id))
		if err != nil {
			return err
		}

		for ; err == nil && harness.Pause(ctx, steadyEvery); n++ {
			err = g.commitOne(ctx, cl, n)
		}
		g.say("aborted", n)
		cl.Close()
	}
	return nil
}

func (g *goSteady) commitOne(ctx context.Context, cl *kgo.Client, n int) error {
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	records := g.records(n)
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	if err := cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}

	for _, r := range records {
		g.say(r.Partition, n)
	}
	return nil
}

func (g *goSteady) consume(ctx context.Context) error {
	opts := []kgo.Opt{kgo.ConsumerGroup(rand.Text()), kgo.ConsumeTopics(g.read)}
	if strings.Contains(g.name, "@") {
		only := map[int32]kgo.Offset{usedBy(g.name, g.partitions)[0]: kgo.NewOffset().AtEnd()}
		opts = []kgo.Opt{kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{g.read: only})}
	}
	cl, err := g.franz(ctx, opts...)
	if err != nil {
		return err
	}
	defer cl.Close()

	for ctx.Err() == nil {
		fetches := cl.PollFetches(ctx)
		fetches.EachRecord(func(r *kgo.Record) { g.checkOffset(r.Partition, r.Offset) })
		if roleOf(g.name) == "commits" && cl.CommitUncommittedOffsets(ctx) != nil {
			g.say("aborted", 0)
			continue
		}

		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if len(p.Records) > 0 {
				g.say(p.Partition, 0)
			}
		})
	}
	return nil
}

func (g *goSteady) produceWithSarama(ctx context.Context) error {
	cfg := sarama.NewConfig()
	cfg.Producer.Return.Successes, cfg.Producer.Partitioner = true, sarama.NewManualPartitioner
	producer, err := sarama.NewAsyncProducer(g.seeds, cfg)
	if err != nil {
		return err
	}

	// They end with the producer, which may wait for a silent node long after the test.
	defer producer.AsyncClose()
	go func() {
		for m := range producer.Successes() {
			g.say(m.Partition, m.Metadata.(int))
		}
	}()
	go func() {
		for e := range producer.Errors() {
			g.say("failed", e.Msg.Metadata.(int))
		}
	}()

	for n := 0; harness.Pause(ctx, steadyEvery); n++ {
		for _, p := range usedBy(g.name, g.partitions) {
			select {
			case producer.Input() <- &sarama.ProducerMessage{Topic: g.written, Partition: p, Value: sarama.ByteEncoder(g.value(n)), Metadata: n}:
			case <-ctx.Done():
			}
		}
	}
	return nil
}

func (g *goSteady) consumeWithSarama(ctx context.Context) error {
	group, err := sarama.NewConsumerGroup(g.seeds, rand.Text(), sarama.NewConfig())
	if err != nil {
		return err
	}
	defer group.Close()

	for harness.Pause(ctx, 100*time.Millisecond) {
		_ = group.Consume(ctx, []string{g.read}, g) // an application calls it again
	}
	return nil
}

func (*goSteady) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*goSteady) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (g *goSteady) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		g.checkOffset(m.Partition, m.Offset)
		session.MarkMessage(m, "")
		g.say(m.Partition, 0)
	}
	return nil
}
