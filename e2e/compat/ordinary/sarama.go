//go:build e2e

package main

import (
	"context"
	"time"

	"github.com/IBM/sarama"
)

func init() {
	libraries["sarama"] = library{produce: client.saramaProduce, consume: client.saramaConsume, transact: client.saramaTransact, assign: client.saramaAssign}
}

func (c client) saramaConfig(role string) *sarama.Config {
	conf := sarama.NewConfig()
	conf.ClientID = c.clientID(role)
	conf.Producer.Return.Successes = true // or nobody would know what was acknowledged
	if !conf.Version.IsAtLeast(sarama.V2_1_0_0) {
		// Otherwise such an old release commits with version 1 of OffsetCommit, which Kafka 4 refuses.
		conf.Consumer.Offsets.Retention = 7 * 24 * time.Hour
	}
	if c.name == "sarama-patient" {
		// As docs/start/from-one-to-three.md advises.
		conf.Producer.Retry.Max, conf.Producer.Retry.Backoff = 120, time.Second
		conf.Metadata.Retry.Max, conf.Metadata.Retry.Backoff = 120, time.Second
	}
	return conf
}

func message(topic, id string) *sarama.ProducerMessage {
	return &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(id), Value: sarama.StringEncoder(id)}
}

func (c client) saramaProduce(topic string) {
	role := roleOn(topic, "producer")
	p := must(sarama.NewAsyncProducer(c.bootstrap, c.saramaConfig(role)))
	// Releases 1.37 and 1.38 can panic in newHighWatermark if several records are retried while no broker is reachable.
	oneAtATime := !sarama.DefaultVersion.IsAtLeast(sarama.V2_1_0_0)
	settled := make(chan struct{})
	go func() {
		for {
			select {
			case m := <-p.Successes():
				say(role, "ok", m.Value, m.Partition, m.Offset)
			case e := <-p.Errors():
				say(role, "failed", e.Err)
			}
			if oneAtATime {
				settled <- struct{}{}
			}
		}
	}()
	c.sendForEver(func(id string) {
		p.Input() <- message(topic, id)
		if oneAtATime {
			<-settled
		}
	})
}

// saramaTransact makes a new producer after every error.
func (c client) saramaTransact() {
	if c.name == "sarama" || c.name == "sarama-patient" {
		return // the two applications of docs/start/from-one-to-three.md have no transactions
	}
	conf := c.saramaConfig("transactions")
	// The library refuses a transactional id without these settings.
	conf.Producer.Idempotent = true
	conf.Producer.RequiredAcks = sarama.WaitForAll
	conf.Net.MaxOpenRequests = 1
	conf.Producer.Transaction.ID = c.name

	for n := 0; ; {
		p, err := sarama.NewSyncProducer(c.bootstrap, conf)
		for ; err == nil; n++ {
			waitWhileIdle()
			if err = saramaTransaction(p, c.id(n)); err != nil {
				say("transactions unknown", c.id(n), 0, 0)
				go func() { _ = p.Close() }() // it may wait for a broker that is down
			}
		}
		say("transactions renewed", err)
		<-time.After(time.Second)
	}
}

func saramaTransaction(p sarama.SyncProducer, id string) error {
	if err := p.BeginTxn(); err != nil {
		return err
	}
	for _, half := range []string{id + "/a", id + "/b"} {
		if _, _, err := p.SendMessage(message("payments", half)); err != nil {
			return err
		}
		<-time.After(halfway)
	}
	if err := p.CommitTxn(); err != nil {
		return err
	}
	say("transactions ok", id, 0, 0)
	return nil
}

// saramaConsume calls Consume in a loop, as the library requires.
func (c client) saramaConsume() {
	group := must(sarama.NewConsumerGroup(c.bootstrap, c.name, c.saramaConfig("consumer")))
	for {
		if err := group.Consume(context.Background(), topics(), claims{}); err != nil {
			say("consumer failed", err)
			<-time.After(time.Second)
		}
	}
}

func (c client) saramaAssign(partition int32, offset int64) {
	consumer := must(sarama.NewConsumer(c.bootstrap, c.saramaConfig("assigned")))
	for m := range must(consumer.ConsumePartition(firstTopic, partition, offset)).Messages() {
		say("assigned ok", string(m.Value), m.Partition, m.Offset)
	}
	say("assigned failed", "the library has closed partition", partition)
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
			say(roleOn(m.Topic, "consumer"), "ok", string(m.Value), m.Partition, m.Offset)
			s.MarkMessage(m, "")
		case <-s.Context().Done():
			return nil
		}
	}
}
