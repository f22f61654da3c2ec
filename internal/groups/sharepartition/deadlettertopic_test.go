package sharepartition_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// deadLetterTopic is the world's side of deadletter.Cluster. The world's mu guards it.
type deadLetterTopic struct {
	refusal error
	letters []string
}

func (w *world) BrokerSettings() (map[string]string, bool) { return nil, true }

func (w *world) Topic(string) *proxy.Topic {
	return &proxy.Topic{Partitions: make([]proxy.Partition, 1), Config: map[string]string{kafkaconfig.DeadLetterEnable: "true"}}
}

func (w *world) CreateTopic(context.Context, string, map[string]string) error {
	return errors.ErrUnsupported
}

// deadLetterCluster exists because the world has a Produce of its own.
type deadLetterCluster struct{ *world }

func (c deadLetterCluster) Produce(_ context.Context, _ string, _ int32, batch []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead.refusal != nil {
		return c.dead.refusal
	}

	return kafkawire.VisitRecords(batch, 1<<30, func(r kafkawire.Record) bool {
		header := func(name string) string {
			_, rest, _ := strings.Cut(string(r.Payload), "__dlq.errors."+name)
			return rest[1 : 1+rest[0]/2]
		}

		letter := fmt.Sprint(header("offset"), "#", header("delivery.count"))
		if strings.Contains(header("message"), "exceeded") {
			letter += "!"
		}
		if r.Value != nil {
			letter += fmt.Sprint("=", len(r.Value))
		}
		c.dead.letters = append(c.dead.letters, letter)
		return true
	})
}

func (w *world) refuseLetters(err error) { w.edit(func() { w.dead.refusal = err }) }

// hasLetters compares all dead letters. Each is offset#deliveries, then ! at the delivery limit, and =bytes of a copy.
func (w *world) hasLetters(want string) {
	w.T.Helper()
	w.pass(6 * time.Second)

	var got string
	w.edit(func() { got = strings.Join(w.dead.letters, " ") })
	if got != want {
		w.T.Fatalf("dead letters %q, want %q", got, want)
	}
}

// stuckLetters has a member reject records 1 and 2 of four, while the dead-letter topic takes nothing.
func (w *world) stuckLetters() *member {
	w.set(groupconfig.DeadLetterTopic, "dlq.jobs")
	w.set(groupconfig.DeadLetterCopy, "true")
	w.refuseLetters(errors.New("no room"))
	w.produce(4)

	m := w.member()
	m.gets(4, "0-3#1")
	m.acks(0, ack(accept, 0, 0), ack(reject, 1, 2), ack(accept, 3, 3))
	return m
}
