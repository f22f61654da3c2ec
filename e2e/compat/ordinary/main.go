//go:build e2e

// Command ordinary is java/Ordinary.java with the Go libraries: ordinary BOOTSTRAP NAME. The name
// chooses the library.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const every = 50 * time.Millisecond

// client is an application's whole configuration.
type client struct{ bootstrap, name string }

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: ordinary BOOTSTRAP franz-go|sarama|sarama-patient")
	}
	c := client{os.Args[1], os.Args[2]}
	if c.name == "franz-go" {
		go c.franzProduce()
		go c.franzTransact()
		c.franzConsume()
	} else {
		go c.saramaProduce()
		c.saramaConsume()
	}
}

func say(what ...any) { fmt.Fprintln(os.Stdout, append([]any{time.Now().UnixMilli()}, what...)...) }

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func (c client) id(n int) string { return fmt.Sprintf("%s-%d", c.name, n) }

func (c client) franz(opts ...kgo.Opt) *kgo.Client {
	// The logger changes nothing, and explains a run that fails.
	logger := kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, func() string { return time.Now().Format("15:04:05.000 ") })
	return must(kgo.NewClient(append(opts, kgo.SeedBrokers(c.bootstrap), kgo.WithLogger(logger))...))
}

func record(topic, id string) *kgo.Record {
	return &kgo.Record{Topic: topic, Key: []byte(id), Value: []byte(id)}
}

func (c client) franzProduce() {
	cl := c.franz()
	for n := 0; ; n++ {
		cl.Produce(context.Background(), record("orders", c.id(n)), func(r *kgo.Record, err error) {
			if err != nil {
				say("producer failed", err)
			} else {
				say("producer ok", string(r.Value), r.Partition, r.Offset)
			}
		})
		<-time.After(every)
	}
}

func (c client) franzConsume() {
	cl := c.franz(kgo.ConsumerGroup(c.name), kgo.ConsumeTopics("orders"))
	for {
		fetches := cl.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { say("consumer failed", err) })
		fetches.EachRecord(func(r *kgo.Record) { say("consumer ok", string(r.Value), r.Partition, r.Offset) })
	}
}

func (c client) franzTransact() {
	cl := c.franz(kgo.TransactionalID(c.name))
	for n := 0; ; n++ {
		if err := franzTransaction(context.Background(), cl, c.id(n)); err != nil {
			say("transactions renewed", err)
			cl.Close()
			<-time.After(time.Second)
			cl = c.franz(kgo.TransactionalID(c.name))
		}
	}
}

// insist repeats a call until it succeeds, or the cluster refuses it for good.
func insist(call func() error) error {
	for {
		err := call()
		if refusal, refused := errors.AsType[*kerr.Error](err); err == nil || refused && !refusal.Retriable {
			return err
		}
		say("transactions failed", err)
		<-time.After(time.Second)
	}
}

// franzTransaction returns an error if the client must be given up.
func franzTransaction(ctx context.Context, cl *kgo.Client, id string) error {
	if err := insist(cl.BeginTransaction); err != nil {
		return err
	}
	var err error
	for _, half := range []string{id + "/a", id + "/b"} {
		err = cmp.Or(err, cl.ProduceSync(ctx, record("payments", half)).FirstErr())
		<-time.After(250 * time.Millisecond)
	}
	outcome := "aborted"
	if err == nil {
		if err = cl.EndTransaction(ctx, kgo.TryCommit); err == nil {
			say("transactions ok", id, 0, 0)
			return nil
		}
		if refusal, refused := errors.AsType[*kerr.Error](err); !refused || refusal.Retriable {
			outcome = "unknown"
		}
	}
	say("transactions failed", err)
	if err := insist(func() error { return cl.EndTransaction(ctx, kgo.TryAbort) }); err != nil {
		return err
	}
	say("transactions", outcome, id, 0, 0)
	return nil
}

func (c client) saramaConfig() *sarama.Config {
	conf := sarama.NewConfig()
	conf.Producer.Return.Successes = true // or nobody would know what was acknowledged
	if c.name == "sarama-patient" {
		// As docs/start/from-one-to-three.md advises.
		conf.Producer.Retry.Max, conf.Producer.Retry.Backoff = 120, time.Second
		conf.Metadata.Retry.Max, conf.Metadata.Retry.Backoff = 120, time.Second
	}
	return conf
}

func (c client) saramaProduce() {
	p := must(sarama.NewAsyncProducer([]string{c.bootstrap}, c.saramaConfig()))
	go func() {
		for {
			select {
			case m := <-p.Successes():
				say("producer ok", m.Value, m.Partition, m.Offset)
			case e := <-p.Errors():
				say("producer failed", e.Err)
			}
		}
	}()
	for n := 0; ; n++ {
		id := sarama.StringEncoder(c.id(n))
		p.Input() <- &sarama.ProducerMessage{Topic: "orders", Key: id, Value: id}
		<-time.After(every)
	}
}

// saramaConsume calls Consume in a loop, as the library requires.
func (c client) saramaConsume() {
	group := must(sarama.NewConsumerGroup([]string{c.bootstrap}, c.name, c.saramaConfig()))
	for {
		if err := group.Consume(context.Background(), []string{"orders"}, claims{}); err != nil {
			say("consumer failed", err)
			<-time.After(time.Second)
		}
	}
}

type claims struct{}

func (claims) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (claims) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (claims) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case m, open := <-claim.Messages():
			if !open {
				return nil
			}
			say("consumer ok", string(m.Value), m.Partition, m.Offset)
			s.MarkMessage(m, "")
		case <-s.Context().Done():
			return nil
		}
	}
}
