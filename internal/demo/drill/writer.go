package drill

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const clientID = "lockstep-kill-leader"

// Ordinary client settings, tuned so that the writer notices a new leader quickly.
const (
	askLeadersEvery = 50 * time.Millisecond
	retryAfter      = 20 * time.Millisecond
	dialTimeout     = 2 * time.Second
)

// errOtherTopic is returned when the topic has another number of partitions.
var errOtherTopic = errors.New("the topic is in use for something else")

// record is one numbered record. Its number is its index.
type record struct {
	at        time.Duration // when the client got it
	done      time.Duration
	offset    int64
	partition int32
	acked     bool
}

// writer writes numbered records at a constant rate to all partitions in turn, and notes every result.
type writer struct {
	topic  string
	key    []byte // distinguishes the records of this run
	every  time.Duration
	client *kgo.Client
	began  time.Time

	cancel  context.CancelFunc // ends the goroutine of start
	writing sync.WaitGroup

	mu      sync.Mutex
	records []record
	last    [partitions]time.Duration // when the newest acknowledged record of each partition was written
	failure error                     // the most recent produce error
	more    chan struct{}             // closed and replaced by each result
}

func newWriter(addrs []string, topic string, rate int) (*writer, error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.ClientID(clientID),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(askLeadersEvery), kgo.DialTimeout(dialTimeout),
		kgo.RetryBackoffFn(func(int) time.Duration { return retryAfter }))
	if err != nil {
		return nil, fmt.Errorf("make a Kafka client: %w", err)
	}
	return &writer{topic: topic, key: []byte(rand.Text()), every: time.Second / time.Duration(rate), client: cl,
		began: time.Now(), cancel: func() {}, more: make(chan struct{})}, nil
}

func (w *writer) now() time.Duration { return time.Since(w.began) }

// prepare creates the topic and returns when every partition has a leader.
func (w *writer) prepare(ctx context.Context) error {
	create := kmsg.NewPtrCreateTopicsRequest()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = w.topic
	topic.NumPartitions = partitions
	topic.ReplicationFactor = -1
	create.Topics = append(create.Topics, topic)
	create.TimeoutMillis = 15_000
	resp, err := create.RequestWith(ctx, w.client)
	if err != nil {
		return fmt.Errorf("create topic %s: %w", w.topic, err)
	}
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return fmt.Errorf("create topic %s: %w; if its name is the cause, choose another with --topic", w.topic, err)
	}
	_, err = w.awaitLeaders(ctx)
	return err
}

// awaitLeaders returns when every partition has a leader.
func (w *writer) awaitLeaders(ctx context.Context) ([]int32, error) {
	tick := time.Tick(askLeadersEvery)
	for {
		leaders, err := w.leaders(ctx)
		if err == nil || errors.Is(err, errOtherTopic) {
			return leaders, err
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return nil, err
		}
	}
}

// leaders returns the node that leads each partition.
func (w *writer) leaders(ctx context.Context) ([]int32, error) {
	ask := kmsg.NewPtrMetadataRequest()
	topic := kmsg.NewMetadataRequestTopic()
	topic.Topic = new(w.topic)
	ask.Topics = append(ask.Topics, topic)
	resp, err := ask.RequestWith(ctx, w.client)
	if err != nil {
		return nil, fmt.Errorf("ask for the leaders of %s: %w", w.topic, err)
	}
	t := resp.Topics[0]
	if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
		return nil, fmt.Errorf("ask for the leaders of %s: %w", w.topic, err)
	}
	if len(t.Partitions) != partitions {
		return nil, fmt.Errorf("%w: %s has %d partitions, not %d; name another with --topic",
			errOtherTopic, w.topic, len(t.Partitions), partitions)
	}
	leaders := make([]int32, partitions)
	for _, p := range t.Partitions {
		if p.Leader < 0 || p.ErrorCode != 0 {
			return nil, fmt.Errorf("partition %d of %s has no leader: %w", p.Partition, w.topic, kerr.ErrorForCode(p.ErrorCode))
		}
		leaders[p.Partition] = p.Leader
	}
	return leaders, nil
}

// start writes records until finish or close.
func (w *writer) start() {
	ctx, cancel := context.WithCancel(context.Background())
	w.cancel = cancel
	w.writing.Go(func() {
		tick := time.Tick(w.every)
		for {
			select {
			case <-tick:
				w.write(ctx)
			case <-ctx.Done():
				return
			}
		}
	})
}

// write passes the next record to the client. It blocks if the client has too many.
func (w *writer) write(ctx context.Context) {
	w.mu.Lock()
	n := len(w.records)
	rec := record{at: w.now(), partition: int32(n % partitions)}
	w.records = append(w.records, rec)
	w.mu.Unlock()
	// Not ctx: every record gets a result, even after finish.
	w.client.Produce(context.WithoutCancel(ctx), &kgo.Record{Topic: w.topic, Partition: rec.partition, Key: w.key,
		Value: strconv.AppendInt(nil, int64(n), 10)}, func(r *kgo.Record, err error) { w.done(n, r.Offset, err) })
}

func (w *writer) done(n int, offset int64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	rec := &w.records[n]
	rec.done = w.now()
	rec.offset = offset
	rec.acked = err == nil
	if rec.acked {
		w.last[rec.partition] = max(w.last[rec.partition], rec.at)
	} else {
		w.failure = err
	}
	close(w.more)
	w.more = make(chan struct{})
}

// awaitAcks returns when each partition has acknowledged a record that was written
// after since.
func (w *writer) awaitAcks(ctx context.Context, since time.Duration) error {
	for {
		w.mu.Lock()
		missing := slices.IndexFunc(w.last[:], func(at time.Duration) bool { return at <= since })
		more := w.more
		why := w.failure
		w.mu.Unlock()
		if missing < 0 {
			return nil
		}
		select {
		case <-more:
		case <-ctx.Done():
			return fmt.Errorf("partition %d of %s acknowledges nothing: %w", missing, w.topic, cmp.Or(why, context.Cause(ctx)))
		}
	}
}

// finish stops writing and returns when every record has a result.
func (w *writer) finish(ctx context.Context) error {
	w.cancel()
	w.writing.Wait()
	return w.client.Flush(ctx)
}

// acks returns the times of a partition's acknowledgements, in order. Call it only after
// finish.
func (w *writer) acks(partition int32) []time.Duration {
	var out []time.Duration
	for _, r := range w.records {
		if r.acked && r.partition == partition {
			out = append(out, r.done)
		}
	}
	slices.Sort(out)
	return out
}

// close aborts requests in flight. Idempotent.
func (w *writer) close() {
	w.cancel()
	w.client.Close() // ends a blocked Produce
	w.writing.Wait()
}
