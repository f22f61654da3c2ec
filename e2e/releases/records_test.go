//go:build e2e

package releases

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// position is where a record is stored.
type position struct {
	topic     string
	partition int32
	offset    int64
}

// storedRecords are what a consumer with read_committed reads.
type storedRecords struct {
	at     map[position]*kgo.Record
	copies map[string]int // of each record of transactionsTopic
}

func (s storedRecords) find(topic string, e harness.OrdinaryEvent) *kgo.Record {
	if r := s.at[position{topic, e.Partition, e.Offset}]; r != nil && string(r.Value) == e.Text {
		return r
	}
	return nil
}

// finish ends the applications, and reads their own topics and that of the transactions.
func (f *fleet) finish() storedRecords {
	f.stopFeeding()
	topics := map[string]int32{transactionsTopic: partitions}
	for _, a := range f.apps {
		check(f.t, a.proc.Kill9())
		topics[a.name()] = partitions
		if !f.created.IsZero() {
			topics[a.secondTopic()] = 1
		}
	}
	ctx, cancel := context.WithTimeout(f.t.Context(), 3*time.Minute)
	defer cancel()
	f.abortOpenTransactions(ctx)

	cl, err := kgo.NewClient(append(harness.ClientOpts(f.addrs), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumeTopics(slices.Collect(maps.Keys(topics))...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(500*time.Millisecond))...)
	check(f.t, err)
	defer cl.Close()
	const last = "the last record"
	var ends []*kgo.Record
	for topic, count := range topics {
		for p := range count {
			ends = append(ends, &kgo.Record{Topic: topic, Partition: p, Value: []byte(last)})
		}
	}
	check(f.t, cl.ProduceSync(ctx, ends...).FirstErr())

	stored := storedRecords{at: map[position]*kgo.Record{}, copies: map[string]int{}}
	for unread := len(ends); unread > 0; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			f.t.Fatalf("%d partitions are not read to their end: %v", unread, err)
		}
		for _, r := range fetches.Records() {
			stored.at[position{r.Topic, r.Partition, r.Offset}] = r
			if r.Topic == transactionsTopic {
				stored.copies[string(r.Value)]++
			}
			if string(r.Value) == last {
				unread--
			}
		}
	}
	return stored
}

// abortOpenTransactions takes over each transactional id, so that the reader need not wait for a timeout.
func (f *fleet) abortOpenTransactions(ctx context.Context) {
	results := make(chan error)
	for _, a := range f.apps {
		go func() {
			cl, err := kgo.NewClient(append(harness.ClientOpts(f.addrs), kgo.TransactionalID(a.name()))...)
			if err == nil {
				_, _, err = cl.ProducerID(ctx)
				cl.Close()
			}
			results <- err
		}()
	}

	var err error
	for range f.apps {
		err = errors.Join(err, <-results)
	}
	check(f.t, err)
}

// losses returns the first record that each part has lost.
func (f *fleet) losses(stored storedRecords) map[part]string {
	losses := map[part]string{}
	for _, a := range f.apps {
		found := map[string]error{
			producer:     stored.lostRecord(a.name(), a.with(producer, "ok")),
			consumer:     stored.skippedRecord(a.name(), a.with(consumer, "ok")),
			transactions: a.brokenTransaction(stored),
		}
		if !f.created.IsZero() {
			earlier := func(e harness.OrdinaryEvent) bool { return e.At.Before(f.created) }
			found[secondProducer] = stored.lostRecord(a.secondTopic(), slices.DeleteFunc(a.with(secondProducer, "ok"), earlier))
			found[secondConsumer] = stored.skippedRecord(a.secondTopic(), slices.DeleteFunc(a.with(secondConsumer, "ok"), earlier))
		}
		for role, err := range found {
			if err != nil {
				losses[a.part(role)] = err.Error()
			}
		}
	}
	return losses
}

func (f *fleet) wantNoLoss(stored storedRecords) {
	for p, loss := range f.losses(stored) {
		f.t.Errorf("%s: %s", p, loss)
	}
}

func (s storedRecords) lostRecord(topic string, acknowledged []harness.OrdinaryEvent) error {
	for _, e := range acknowledged {
		if s.find(topic, e) == nil {
			return fmt.Errorf("%s was acknowledged at %s with the offset %d/%d, and is not there", e.Text, e.At.Format(time.TimeOnly), e.Partition, e.Offset)
		}
	}
	return nil
}

// skippedRecord allows a consumer to read records again.
func (s storedRecords) skippedRecord(topic string, read []harness.OrdinaryEvent) error {
	next := map[int32]int64{}
	for _, e := range read {
		want, began := next[e.Partition]
		switch {
		case s.find(topic, e) == nil:
			return fmt.Errorf("at %s it read %s at %d/%d, which is not there", e.At.Format(time.TimeOnly), e.Text, e.Partition, e.Offset)
		case began && e.Offset > want:
			return fmt.Errorf("at %s it skipped from %d/%d to %d", e.At.Format(time.TimeOnly), e.Partition, want, e.Offset)
		}
		next[e.Partition] = max(want, e.Offset+1)
	}
	return nil
}

// brokenTransaction wants both records of a committed transaction, none of an aborted one, and never one without the other.
func (a *application) brokenTransaction(stored storedRecords) error {
	for _, e := range a.of(transactions) {
		if e.What == "aborted" && a.name() == "franz-go-1.7.0" {
			e.What = "unknown" // on Kafka too, it has reported an abort of a transaction whose records became visible
		}
		first, second := stored.copies[e.Text+"/a"], stored.copies[e.Text+"/b"]
		want, ended := map[string]int{"ok": 1, "aborted": 0, "unknown": min(first, 1)}[e.What]
		if ended && (first != want || second != want) {
			return fmt.Errorf("transaction %s ended at %s with %q, and its records are there %d and %d times", e.Text, e.At.Format(time.TimeOnly), e.What, first, second)
		}
	}
	return nil
}
