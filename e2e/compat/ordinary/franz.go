//go:build e2e

package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func init() {
	libraries["franz-go"] = library{produce: client.franzProduce, consume: client.franzConsume, transact: client.franzTransact, assign: client.franzAssign}
}

func (c client) franz(role string, opts ...kgo.Opt) *kgo.Client {
	// The logger changes nothing, and explains a run that fails.
	logger := kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, func() string { return time.Now().Format("15:04:05.000 ") + role + " " })
	return must(kgo.NewClient(append(opts, kgo.SeedBrokers(c.bootstrap...), kgo.ClientID(c.clientID(role)), kgo.WithLogger(logger))...))
}

func record(topic, id string) *kgo.Record {
	return &kgo.Record{Topic: topic, Key: []byte(id), Value: []byte(id)}
}

func (c client) franzProduce(topic string) {
	role := roleOn(topic, "producer")
	cl := c.franz(role)
	c.sendForEver(func(id string) {
		cl.Produce(context.Background(), record(topic, id), func(r *kgo.Record, err error) {
			if err != nil {
				say(role, "failed", err)
			} else {
				say(role, "ok", id, r.Partition, r.Offset)
			}
		})
	})
}

func (c client) franzConsume() {
	cl := c.franz("consumer", kgo.ConsumerGroup(c.name), kgo.ConsumeTopics(topics()...))
	for {
		fetches := cl.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { say("consumer failed", err) })
		fetches.EachRecord(func(r *kgo.Record) { say(roleOn(r.Topic, "consumer"), "ok", string(r.Value), r.Partition, r.Offset) })
	}
}

func (c client) franzAssign(partition int32, offset int64) {
	cl := c.franz("assigned", kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{firstTopic: {partition: kgo.NewOffset().At(offset)}}))
	for {
		fetches := cl.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { say("assigned failed", err) })
		fetches.EachRecord(func(r *kgo.Record) { say("assigned ok", string(r.Value), r.Partition, r.Offset) })
	}
}

func (c client) franzTransact() {
	cl := c.franz("transactions", kgo.TransactionalID(c.name))
	for n := 0; ; n++ {
		waitWhileIdle()
		if err := franzTransaction(context.Background(), cl, c.id(n)); err != nil {
			say("transactions renewed", err)
			cl.Close()
			<-time.After(time.Second)
			cl = c.franz("transactions", kgo.TransactionalID(c.name))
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
		<-time.After(halfway)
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
