//go:build e2e

package aged

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// noise returns a batch with one record that cannot be compressed.
func noise(size int) []byte {
	value := make([]byte, size)
	_, _ = rand.Read(value) // never fails
	return harness.FixedBatch(string(value)).Encode()
}

// write appends the batch to each of the partitions. Unlike a client library, it lets the test choose sizes and producer ids.
// Any goroutine.
func (c *cluster) write(t topic, batch []byte, partitions ...int32) error {
	left := slices.Clone(partitions)
	return c.retry(func(ctx context.Context) error {
		leaders, err := harness.PartitionLeaders(ctx, c.Node(1), t.name, t.partitions)
		if err != nil {
			return err
		}
		byLeader := map[int][]kmsg.ProduceRequestTopicPartition{}
		for _, p := range left {
			byLeader[leaders[p]] = append(byLeader[leaders[p]], kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
		}

		var refused error
		for id, batches := range byLeader {
			req := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: requestTimeoutMs}
			req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: t.name, Partitions: batches})
			resp, err := harness.RawCall[*kmsg.ProduceResponse](ctx, c.Node(id).KafkaAddr(), req)
			if err != nil {
				return err
			}

			for _, p := range resp.Topics[0].Partitions {
				refused = cmp.Or(refused, kerr.ErrorForCode(p.ErrorCode))
				left = slices.DeleteFunc(left, func(q int32) bool { return q == p.Partition && p.ErrorCode == 0 })
			}
		}
		return refused
	})
}

// inParallel runs the jobs from 0 to count-1.
func (c *cluster) inParallel(workers, count int, job func(int) error) {
	c.T.Helper()
	errs := make([]error, workers)
	var running sync.WaitGroup
	for w := range workers {
		running.Go(func() {
			for i := w; i < count && errs[w] == nil; i += workers {
				errs[w] = job(i)
			}
		})
	}
	running.Wait()
	c.must(errors.Join(errs...))
}

// fill writes about total bytes to the partitions in turn, and returns the exact number.
func (c *cluster) fill(t topic, total, recordBytes int) float64 {
	c.T.Helper()
	batch := noise(recordBytes)
	perRequest := min(int(t.partitions), MiB/recordBytes, 100)
	requests := max(1, total/recordBytes/perRequest)

	c.inParallel(8, requests, func(request int) error {
		var partitions []int32
		for i := range perRequest {
			partitions = append(partitions, int32(request*perRequest+i)%t.partitions)
		}
		return c.write(t, batch, partitions...)
	})
	return float64(requests * perRequest * len(batch))
}

// The load is 1 MiB/s.
const (
	loadBatchBytes = 256 * KiB
	loadEvery      = 250 * time.Millisecond
)

// busy is a topic for the load, which retains busyBytes.
var busy = topic{"busy", 1}

const busyBytes = 4 * MiB

// load writes to partition 0 of a topic until it is stopped, or its test ends.
type load struct {
	acknowledged atomic.Int64
	stop         func()
}

func (l *load) bytes() float64 { return float64(l.acknowledged.Load()) }

func (c *cluster) startLoad(t topic) *load {
	ctx, cancel := context.WithCancel(c.T.Context())
	var running sync.WaitGroup
	l := &load{stop: func() {
		cancel()
		running.Wait()
	}}
	c.T.Cleanup(l.stop)

	running.Go(func() {
		for next := time.Now(); harness.Pause(ctx, time.Until(next)); {
			next = time.Now().Add(loadEvery)
			err := c.write(t, noise(loadBatchBytes), 0)
			if err != nil && ctx.Err() == nil {
				c.T.Errorf("the load on %s has stopped: %v", t.name, err)
				return
			}
			l.acknowledged.Add(loadBatchBytes)
		}
	})
	return l
}

// transaction writes its value, which is also the key, to every partition of a topic.
type transaction struct {
	value string
	end   kgo.TransactionEndTry
}

// transact runs the transactions in a new client, and returns its producer id. Any goroutine.
func (c *cluster) transact(id string, t topic, transactions ...transaction) (int64, error) {
	ctx, cancel := context.WithTimeout(c.T.Context(), c.patience)
	defer cancel()
	client, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()), kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		return 0, err
	}
	defer client.Close()

	for _, txn := range transactions {
		var records []*kgo.Record
		for p := range t.partitions {
			records = append(records, &kgo.Record{Topic: t.name, Partition: p, Key: []byte(txn.value), Value: []byte(txn.value)})
		}

		if err := client.BeginTransaction(); err != nil {
			return 0, err
		}
		if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return 0, err
		}
		if err := client.EndTransaction(ctx, txn.end); err != nil {
			return 0, err
		}
	}

	producer, _, err := client.ProducerID(ctx)
	return producer, err
}

func (c *cluster) awaitTransactionsOn() {
	c.T.Helper()
	c.await("transactions", func(context.Context) error {
		if c.metric(c.Node(1), "lockstep_transactions_enabled") == 0 {
			return errors.New("they are off")
		}
		return nil
	})
}
