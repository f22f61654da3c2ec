//go:build e2e

package main

import (
	"context"
	"log"
	"time"

	"github.com/segmentio/kafka-go"
)

// kafka-go has no transactional producer.
func init() {
	libraries["kafka-go"] = library{produce: client.kafkaGoProduce, consume: client.kafkaGoConsume, assign: client.kafkaGoAssign}
}

func (c client) kafkaGoProduce(topic string) {
	role := roleOn(topic, "producer")
	w := &kafka.Writer{
		Addr:      kafka.TCP(c.bootstrap...),
		Topic:     topic,
		Transport: &kafka.Transport{ClientID: c.clientID(role)},
		// By default the writer asks for no response, and nobody would know what was acknowledged.
		RequiredAcks: kafka.RequireAll,
		Completion: func(messages []kafka.Message, err error) {
			if err != nil {
				return // WriteMessages returns it
			}
			for _, m := range messages {
				say(role, "ok", string(m.Value), m.Partition, m.Offset)
			}
		},
	}
	c.sendForEver(func(id string) {
		if err := w.WriteMessages(context.Background(), kafka.Message{Key: []byte(id), Value: []byte(id)}); err != nil {
			say(role, "failed", err)
		}
	})
}

func (c client) kafkaGoConsume() {
	dialer := *kafka.DefaultDialer
	dialer.ClientID = c.clientID("consumer")
	r := kafka.NewReader(kafka.ReaderConfig{Brokers: c.bootstrap, GroupID: c.name, GroupTopics: topics(), Dialer: &dialer})
	for {
		// ReadMessage would drop a record whose commit fails.
		m, err := r.FetchMessage(context.Background())
		if err == nil {
			say(roleOn(m.Topic, "consumer"), "ok", string(m.Value), m.Partition, m.Offset)
			err = r.CommitMessages(context.Background(), m)
		}
		if err != nil {
			say("consumer failed", err)
			<-time.After(100 * time.Millisecond)
		}
	}
}

func (c client) kafkaGoAssign(partition int32, offset int64) {
	r := kafka.NewReader(kafka.ReaderConfig{Brokers: c.bootstrap, Topic: firstTopic, Partition: int(partition)})
	if err := r.SetOffset(offset); err != nil {
		log.Fatal(err)
	}
	for {
		m, err := r.ReadMessage(context.Background())
		if err != nil {
			say("assigned failed", err)
			<-time.After(100 * time.Millisecond)
			continue
		}
		say("assigned ok", string(m.Value), m.Partition, m.Offset)
	}
}
