//go:build synctests

package slips

import (
	"context"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/internal/testkit/wiretest"
)

const (
	// orders is the topic that the group consumes. It is never deleted.
	orders           = "orders"
	ordersPartitions = 3
	// The ids of the applications' machines in the network.
	writersHost, consumerHost = 100, 101
)

// applications are clients of franz-go that run throughout a recovery: a producer, a consumer group, short-lived producers, and
// an administrator who changes topics. None is told of the recovery.
type applications struct {
	r       *round
	writing context.Context // ends when the producers must stop
	reading context.Context
	cancel  struct{ writing, reading context.CancelFunc }
	writers sync.WaitGroup
	readers sync.WaitGroup

	mu        sync.Mutex // guards what follows
	survivor  *machine   // nil until it is recovered
	sent      int
	acked     map[string]position // by value, the records that were sent and acknowledged after the recovery
	consumed  map[string]int      // by value, how many successful commits have covered it
	committed map[int32]bool      // the partitions in which the group has committed
	producers [2]map[int64]bool   // the ids of the producers that began before the recovery, and after it
	topics    topicHistory
}

func newApplications(r *round) *applications {
	a := &applications{r: r, acked: make(map[string]position), consumed: make(map[string]int), committed: make(map[int32]bool),
		producers: [2]map[int64]bool{{}, {}}, topics: newTopicHistory()}
	a.reading, a.cancel.reading = context.WithCancel(context.Background())
	a.writing, a.cancel.writing = context.WithCancel(a.reading)
	return a
}

func (a *applications) String() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return fmt.Sprintf("%d new records, %d new producers, %d new topics", len(a.acked), len(a.producers[1]), len(a.topics.created[1]))
}

// newClient returns a client, and the function that closes it. It is also closed when the context ends, because nothing else makes
// an idempotent producer give up a record that it has sent.
func (a *applications) newClient(ctx context.Context, opts ...kgo.Opt) (client *kgo.Client, closeClient func()) {
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(a.seeds()...), a.dialFrom(writersHost), kgo.MetadataMinAge(tick),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression())}, opts...)...)
	if err != nil {
		panic(err) // the options are constant
	}

	stop := context.AfterFunc(ctx, client.CloseAllowingRebalance)
	return client, func() {
		if stop() {
			client.CloseAllowingRebalance()
		}
	}
}

func (a *applications) dialFrom(host int32) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
		return a.r.net.Host(host).Dial(ctx, address)
	})
}

// seeds returns the addresses for a new client. After the recovery those of the lost machines are left out.
func (a *applications) seeds() (addresses []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, m := range a.r.machines[:a.r.plan.brokers()] {
		if a.survivor == nil || a.survivor == m {
			addresses = append(addresses, m.address(kafkaPort))
		}
	}
	return addresses
}

func (a *applications) start() {
	a.r.createTopics(topic{orders, ordersPartitions, nil})
	a.writers.Go(a.produceThroughout)
	a.readers.Go(a.consume)
}

// run lets time pass, in which short-lived producers and changes of topics begin.
func (a *applications) run(d time.Duration) {
	for range d / tick {
		transactional, change := a.r.rnd.IntN(3) == 0, a.r.rnd.Uint64()
		a.writers.Go(func() { a.produceBriefly(transactional) })
		a.writers.Go(func() { a.changeTopic(change) })
		a.r.pass(tick)
	}
}

func (a *applications) stopWriting() {
	a.r.pass(settleTime)
	a.cancel.writing()
	a.writers.Wait()
}

func (a *applications) stop() {
	a.cancel.reading()
	a.writers.Wait()
	a.readers.Wait()
}

func (a *applications) noteRecovery(survivor *machine) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.survivor = survivor
}

// era returns 0 before the recovery, and 1 after it.
func (a *applications) era() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.survivor != nil {
		return 1
	}
	return 0
}

// recordsFor returns a new record for each of the first partitions of a topic.
func (a *applications) recordsFor(topic string, partitions int32) (records []*kgo.Record) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for n := range partitions {
		a.sent++
		records = append(records, &kgo.Record{Topic: topic, Partition: n, Value: fmt.Appendf(nil, "%d", a.sent)})
	}
	return records
}

// noteAcknowledged takes the results of records that were first sent in an era. A record from before the recovery may have been
// acknowledged by a node that is lost.
func (a *applications) noteAcknowledged(era int, results kgo.ProduceResults) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, result := range results {
		if rec := result.Record; result.Err == nil && era == 1 {
			a.acked[string(rec.Value)] = position{partition{rec.Topic, rec.Partition}, rec.Offset}
		}
	}
}

func (a *applications) produceThroughout() {
	client, closeClient := a.newClient(a.writing)
	defer closeClient()

	for a.writing.Err() == nil {
		era := a.era()
		a.noteAcknowledged(era, client.ProduceSync(a.writing, a.recordsFor(orders, ordersPartitions)...))
		<-time.After(tick / 2)
	}
}

// produceBriefly starts a new producer, which writes to the group's topic.
func (a *applications) produceBriefly(transactional bool) {
	era, records := a.era(), a.recordsFor(orders, ordersPartitions)
	var opts []kgo.Opt
	if transactional {
		id := "producer-" + string(records[0].Value)
		opts = append(opts, kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Second), wiretest.EitherProtocol(id))
	}
	client, closeClient := a.newClient(a.writing, opts...)
	defer closeClient()

	id, _, err := client.ProducerID(a.writing)
	if err != nil || transactional && client.BeginTransaction() != nil {
		return
	}
	a.noteProducer(era, id)

	results := client.ProduceSync(a.writing, records...)
	if transactional && (results.FirstErr() != nil || client.EndTransaction(a.writing, kgo.TryCommit) != nil) {
		return
	}
	a.noteAcknowledged(era, results)
}

// noteProducer takes the id of a producer that began in an era, unless the recovery came between its request and the response.
func (a *applications) noteProducer(era int, id int64) {
	if era != a.era() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.producers[era][id] = true
}

// consume is the member of a group that commits what it has read. Like Kafka's consumer, it goes to the log end if its position
// is out of range. Every second seed uses the consumer protocol.
func (a *applications) consume() {
	var mu sync.Mutex
	var uncommitted []*kgo.Record // guarded by mu
	forget := func(context.Context, *kgo.Client, map[string][]int32) {
		mu.Lock()
		defer mu.Unlock()
		uncommitted = nil
	}

	opts := []kgo.Opt{kgo.ConsumerGroup("billing"), kgo.ConsumeTopics(orders), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.OnPartitionsLost(forget), kgo.OnPartitionsRevoked(forget), a.dialFrom(consumerHost),
		kgo.WithLogger(kgo.BasicLogger(a.r.log.Named("consumer").StandardWriter(&hclog.StandardLoggerOptions{}), kgo.LogLevelDebug, nil))}
	if a.r.seed%2 == 1 {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	ctx := a.reading
	client, closeClient := a.newClient(ctx, opts...)
	defer closeClient()

	for ctx.Err() == nil {
		poll, cancel := context.WithTimeout(ctx, time.Second)
		fetched := client.PollFetches(poll).Records()
		cancel()

		mu.Lock()
		uncommitted = append(uncommitted, fetched...)
		pending := uncommitted
		mu.Unlock()
		if len(pending) > 0 && client.CommitRecords(ctx, pending...) == nil {
			a.noteConsumed(pending)
			forget(ctx, client, nil)
		}
		client.AllowRebalance()
		<-time.After(tick / 5)
	}
}

func (a *applications) noteConsumed(records []*kgo.Record) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, rec := range records {
		a.consumed[string(rec.Value)]++
		a.committed[rec.Partition] = true
	}
}

func (a *applications) groupHasCommitted() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.committed) == ordersPartitions
}

func (a *applications) timesConsumed(value string) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.consumed[value]
}

func (a *applications) newRecords() map[string]position {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.acked)
}

func (a *applications) reusedProducerID() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id := range a.producers[1] {
		if a.producers[0][id] {
			return id
		}
	}
	return 0
}
