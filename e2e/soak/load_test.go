//go:build e2e

package soak

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/soak/growth"
)

// rates are the operations of each second. Most are commits, because overhead shows most beside the smallest entries.
var rates = growth.Work{Records: 1, Commits: 10, Transactions: 0.2, Connections: 0.25, Groups: 0.1}

// counter picks one kind of operation.
type counter func(*growth.Work) *float64

// ending is what a producer knows of its transaction.
type ending int

const (
	unknown ending = iota
	committed
	aborted
)

// load runs one goroutine for each kind of operation. An operation that fails or is slow is counted, and ends nothing.
type load struct {
	c        *cluster
	events   *harness.History
	consumed atomic.Pointer[kgo.Record]
	stop     func() // returns when all goroutines have ended

	// The goroutine of the transactions owns these until stop returns.
	transactor   *kgo.Client
	transactions []ending

	mu     sync.Mutex
	counts growth.Sample // without measurements
}

func startLoad(c *cluster) *load {
	l := &load{c: c, events: harness.NewHistory(eventsTopic)}
	producer, err := c.client("writer")
	c.must(err)
	consumer, err := c.client("writer", groupOpts(prefix+"reader")...)
	c.must(err)

	ctx, cancel := context.WithCancel(c.T.Context())
	var running sync.WaitGroup
	l.stop = sync.OnceFunc(func() {
		cancel()
		producer.Close() // fails a record that is in flight, which its context cannot
		running.Wait()
		consumer.Close()
		l.closeTransactor()
	})
	c.T.Cleanup(l.stop)

	produce := func(ctx context.Context, i int) error { return l.produce(ctx, producer, "steady", i) }
	commit := func(ctx context.Context, _ int) error { return l.commit(ctx, consumer) }
	running.Go(func() { l.repeat(ctx, func(w *growth.Work) *float64 { return &w.Records }, produce) })
	running.Go(func() { l.repeat(ctx, func(w *growth.Work) *float64 { return &w.Commits }, commit) })
	running.Go(func() { l.repeat(ctx, func(w *growth.Work) *float64 { return &w.Transactions }, l.transact) })
	running.Go(func() { l.repeat(ctx, func(w *growth.Work) *float64 { return &w.Connections }, l.connectOnce) })
	running.Go(func() { l.repeat(ctx, func(w *growth.Work) *float64 { return &w.Groups }, l.useGroupOnce) })
	running.Go(func() { l.consume(ctx, consumer) })
	return l
}

// repeat runs an operation at its rate, one at a time. It does not make up for the time that a slow one took.
func (l *load) repeat(ctx context.Context, kind counter, operation func(ctx context.Context, i int) error) {
	tick := time.NewTicker(time.Duration(float64(time.Second) / *kind(&rates)))
	defer tick.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		l.count(ctx, kind, func(ctx context.Context) error { return operation(ctx, i) })
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// count runs one operation, and notes its time and its failure.
func (l *load) count(ctx context.Context, kind counter, operation func(context.Context) error) {
	l.mu.Lock()
	*kind(&l.counts.Work)++
	l.mu.Unlock()

	bounded, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	began := time.Now()
	err := operation(bounded)
	took := time.Since(began)

	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts.Longest = max(l.counts.Longest, took.Seconds())
	if took > time.Second {
		l.counts.Slow++
	}
	if err != nil && ctx.Err() == nil {
		*kind(&l.counts.Failed)++
		l.c.T.Logf("%s: an operation failed after %s: %v", time.Now().Format(time.TimeOnly), harness.Ms(took), err)
	}
}

// countsSoFar returns a sample that has only the load's counts.
func (l *load) countsSoFar() growth.Sample {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts
}

func (l *load) produce(ctx context.Context, client *kgo.Client, producer string, i int) error {
	partition := int32(i % partitions)
	number := l.events.Sent(producer, partition)
	record := &kgo.Record{Topic: eventsTopic, Partition: partition, Value: []byte(harness.Payload(producer, number, partition))}
	if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
		return fmt.Errorf("produce: %w", err)
	}

	l.events.Ack(producer, number, record.Offset, time.Now())
	return nil
}

func groupOpts(group string) []kgo.Opt {
	return []kgo.Opt{kgo.ConsumerGroup(group), kgo.ConsumeTopics(eventsTopic), kgo.DisableAutoCommit()}
}

// consume reads until ctx ends, and notes the newest record for commit.
func (l *load) consume(ctx context.Context, client *kgo.Client) {
	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		fetches.EachRecord(l.consumed.Store)
		if err := fetches.Err(); err != nil && harness.Pause(ctx, time.Second) {
			l.c.T.Logf("%s: the consumer continues after an error: %v", time.Now().Format(time.TimeOnly), err)
		}
	}
}

// commit commits the offset of one partition, also if that has not changed.
func (l *load) commit(ctx context.Context, client *kgo.Client) error {
	if record := l.consumed.Load(); record != nil {
		return client.CommitRecords(ctx, record)
	}
	return nil
}

// connectOnce is a client that lives for one listing and one record.
func (l *load) connectOnce(ctx context.Context, i int) error {
	client, err := l.c.client("writer", kgo.ClientID(fmt.Sprintf("short-%d", i)))
	if err != nil {
		return err
	}
	defer client.Close()
	defer context.AfterFunc(ctx, client.Close)()

	listing, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)
	if err != nil {
		return fmt.Errorf("list the topics: %w", err)
	}
	for _, topic := range listing.Topics {
		if *topic.Topic == hiddenTopic {
			l.c.T.Errorf("a listing shows the topic %s, for which the user has no right", hiddenTopic)
		}
	}
	return l.produce(ctx, client, fmt.Sprintf("short-%d", i), i)
}

// useGroupOnce joins a new consumer group, commits one offset and leaves.
func (l *load) useGroupOnce(ctx context.Context, i int) error {
	opts := append(groupOpts(fmt.Sprintf("%sonce-%d", prefix, i)), kgo.FetchMaxPartitionBytes(1024))
	client, err := l.c.client("writer", opts...)
	if err != nil {
		return err
	}
	defer client.Close()

	fetches := client.PollRecords(ctx, 1)
	if err := fetches.Err(); err != nil {
		return fmt.Errorf("read in a new group: %w", err)
	}
	return client.CommitRecords(ctx, fetches.Records()...)
}

// ordersOf returns the two records of a transaction.
func ordersOf(transaction int) (records []*kgo.Record) {
	for i := range 2 {
		partition := int32((transaction + i) % partitions)
		value := harness.Payload("order", transaction, partition)
		records = append(records, &kgo.Record{Topic: ordersTopic, Partition: partition, Value: []byte(value)})
	}
	return records
}

// transact runs one transaction, and aborts every fifth. After an error it starts a new producer, as an application would.
func (l *load) transact(ctx context.Context, i int) (err error) {
	l.transactions = append(l.transactions, unknown)
	if l.transactor == nil {
		if l.transactor, err = l.c.client("writer", kgo.TransactionalID(prefix+"orders")); err != nil {
			return err
		}
	}
	defer context.AfterFunc(ctx, l.transactor.Close)()

	end := committed
	if i%5 == 4 {
		end = aborted
	}
	err = l.transactor.BeginTransaction()
	if err == nil {
		err = l.transactor.ProduceSync(ctx, ordersOf(i)...).FirstErr()
	}
	if err == nil {
		err = l.transactor.EndTransaction(ctx, end == committed)
	}
	if err = errors.Join(err, ctx.Err()); err != nil {
		l.closeTransactor()
		return fmt.Errorf("transaction %d: %w", i, err)
	}

	l.transactions[i] = end
	return nil
}

func (l *load) closeTransactor() {
	if l.transactor != nil {
		l.transactor.Close()
		l.transactor = nil
	}
}
