//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// The topics of transactions. Neighbouring partitions are in different Raft groups.
var (
	mixedTopic  = loadTopic{"txn-mixed", 3} // also has plain records, and is what copiers read
	keysTopic   = loadTopic{"txn-keys", 2}  // compacted
	copiesTopic = loadTopic{"txn-copies", 2}

	transactionTopics = []loadTopic{mixedTopic, keysTopic, copiesTopic}
)

// transactions is the load of transactional producers, copiers, and readers with read_committed.
type transactions struct {
	l *load

	// working ends between two transactions; alive ends whatever is under way.
	working, alive     context.Context
	stopWorking, close context.CancelFunc
	workers, readers   sync.WaitGroup
	names, records     atomic.Int64
	copying            bool

	mu      sync.Mutex                       // guards what follows
	ends    map[harness.TopicPartition]int64 // the log is known to reach it
	commits map[string]int                   // of those who are expected
}

// newTransactions creates the topics, waits until transactions are offered, and starts the readers.
func newTransactions(l *load) *transactions {
	l.t.Helper()
	x := &transactions{l: l, ends: map[harness.TopicPartition]int64{}, commits: map[string]int{}}
	x.alive, x.close = context.WithCancel(context.Background())
	x.working, x.stopWorking = context.WithCancel(x.alive)
	l.t.Cleanup(func() {
		x.close()
		x.workers.Wait()
		x.readers.Wait()
	})
	x.createTopics()
	harness.WaitFor(l.t, "transactions to be offered", time.Minute, func(ctx context.Context) error {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = new("first"), 1000
		return x.askCoordinator(ctx, req, func(r kmsg.Response) error { return kerr.ErrorForCode(r.(*kmsg.InitProducerIDResponse).ErrorCode) })
	})
	for _, n := range l.c.Serving() {
		x.readers.Go(func() { x.keepReading(n) })
	}
	return x
}

func (x *transactions) createTopics() {
	t := x.l.t
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(4)
	req.TimeoutMillis = 30_000
	for _, topic := range transactionTopics {
		created := harness.NewTopic(topic.name, topic.partitions)
		// A copy that misses what the cleaner has changed is rebuilt, and two such copies need an operator.
		// So the cleaner stays behind by more than a fault. It removes markers too.
		if stay := fmt.Sprint(tombstonesStay.Milliseconds()); topic == keysTopic {
			created = harness.NewTopic(topic.name, topic.partitions, "cleanup.policy", "compact", "segment.ms", "2000",
				"min.compaction.lag.ms", stay, "delete.retention.ms", stay)
		}
		created.ReplicationFactor = 3
		req.Topics = append(req.Topics, created)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, x.l.c.Nodes[0].KafkaAddr(), req)
	if err != nil {
		t.Fatal(err)
	}
	for i, topic := range resp.Topics {
		if topic.ErrorCode != 0 {
			t.Fatalf("create topic %s: %s", topic.Topic, harness.TopicError(resp.Topics[i:i+1]))
		}
	}
}

// askCoordinator asks one node after the other, until judge takes a response.
func (x *transactions) askCoordinator(ctx context.Context, req kmsg.Request, judge func(kmsg.Response) error) (err error) {
	for _, n := range x.l.c.Serving() {
		limit, cancel := context.WithTimeout(ctx, 3*time.Second)
		resp, failed := harness.RawRoundTrip(limit, n.KafkaAddr(), req)
		cancel()
		if failed == nil {
			if failed = judge(resp); failed == nil {
				return nil
			}
		}
		if err == nil || !errors.Is(failed, kerr.NotCoordinator) {
			err = fmt.Errorf("node %d: %w", n.ID, failed)
		}
	}
	return err
}

// startTransactions begins about ten transactions a second, if the brokers are known to hold them.
func (x *chaos) startTransactions() {
	if !x.cfg.compacts() {
		x.t.Logf("no transactions in this run: brokers %q are not known to hold them", x.cfg.Broker)
		return
	}
	x.tx = newTransactions(x.l)
	for i := range 3 {
		x.tx.produce(fmt.Sprint("txn-", i), 300*time.Millisecond, slices.Concat(everyPlan[4*i:], everyPlan[:4*i])...)
	}
	x.tx.abandon(8 * time.Second)
	x.tx.producePlain(600 * time.Millisecond)
	x.tx.copy("copier-static-0", true)
	x.tx.copy("copier-dynamic-1", false)
}

// transactionsNeed is what the transactions of a run must have met.
func (c *chaosConfig) transactionsNeed() check.Transactions {
	if !c.compacts() {
		return check.Transactions{}
	}
	finals := finalReadings(3 - harness.BoolInt(c.Witness))
	need := check.Transactions{Committed: 1, Aborted: 1, Finals: finals}
	if c.Duration >= time.Minute {
		need = check.Transactions{Committed: 30, Aborted: 10, Unknown: 1, Fenced: 2, Abandoned: 1, Copied: 50, LateEnds: 3, LateProduces: 2,
			FromLeaders: 100, FromFollowers: 100, Finals: finals}
		// The embedded broker compacts no topic with transactions.
		need.Compacted = 10 * harness.BoolInt(!c.fake())
	}
	return need
}

// row writes a row about a transaction.
func (x *transactions) row(kind check.Kind, name, text string) {
	x.l.log.Add(check.Event{Kind: kind, By: name, Text: text})
}

// name returns that of a new transaction.
func (x *transactions) name(producer string) string {
	return fmt.Sprintf("%s#%d", producer, x.names.Add(1))
}

// newRecord writes the row of a record that is about to be sent, and returns it with its value.
func (x *transactions) newRecord(name, text string, topic loadTopic, p int32) (check.Event, string) {
	e := check.Event{Kind: check.Write, By: name, Text: text, Topic: topic.name, Partition: p, Producer: "txn", Seq: int(x.records.Add(1))}
	if topic == keysTopic {
		// A key of its own keeps a record in the log. Aborted records have the others too, and must replace none.
		if e.Key = fmt.Sprint("key-", e.Seq); e.Seq%4 > 0 {
			e.Key = fmt.Sprint("often-", e.Seq%7)
		}
	}
	x.l.log.Add(e)
	return e, check.Payload(e.Producer, e.Seq, e.Topic, p, 80)
}

func (x *transactions) written(e check.Event, offset int64) {
	e.Kind, e.Offset, e.Text = check.Written, offset, ""
	x.l.log.Add(e)
	x.reaches(harness.TopicPartition{Topic: e.Topic, Partition: e.Partition}, offset+1)
}

func (x *transactions) reaches(tp harness.TopicPartition, end int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ends[tp] = max(x.ends[tp], end)
}

// expect notes somebody who must be able to commit after the faults.
func (x *transactions) expect(who string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.commits[who] = 0
}

// committed counts a commit, if it is expected.
func (x *transactions) committed(who string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, expected := x.commits[who]; expected {
		x.commits[who]++
	}
}

// producePlain starts a producer without transactions for each partition of mixedTopic. Its batches are merged.
func (x *transactions) producePlain(tick time.Duration) {
	for p := range mixedTopic.partitions {
		x.workers.Go(func() {
			var leader harness.KeptConn
			defer leader.Close()
			for harness.Pause(x.working, tick) {
				x.sendPlain(p, &leader)
			}
		})
	}
}

// sendPlain sends three batches at once, each of one record and only once.
func (x *transactions) sendPlain(p int32, leader *harness.KeptConn) {
	if !x.l.findLeader(mixedTopic, p, leader) {
		return
	}
	var rows []check.Event
	var batches [][]byte
	for range 3 {
		e, value := x.newRecord(x.name(check.Plain), check.Plain, mixedTopic, p)
		x.row(check.Commit, e.By, "")
		rows, batches = append(rows, e), append(batches, keyedBatch("", value, false))
	}
	for i, got := range x.l.burst(leader, harness.TopicPartition{Topic: mixedTopic.name, Partition: p}, time.Second, batches) {
		if got.Kind == check.OK {
			x.written(rows[i], got.Offset)
			x.row(check.Committed, rows[i].By, "")
			continue
		}
		leader.Close()
		if got.Kind == check.Fail {
			x.row(check.Aborted, rows[i].By, got.Text)
		}
	}
}

// awaitCommits returns when every producer, and some copier, has committed n more transactions.
func (x *transactions) awaitCommits(ctx context.Context, n int) error {
	want := map[string]int{}
	return harness.WaitUntil(ctx, 50*time.Millisecond, func(context.Context) (err error) {
		x.mu.Lock()
		defer x.mu.Unlock()
		for who, commits := range x.commits {
			if want[who] == 0 {
				want[who] = commits + n
			}
			if commits < want[who] {
				err = fmt.Errorf("%s has committed %d transactions, want %d", who, commits, want[who])
			}
		}
		return err
	})
}

// finish stops the producers, waits until every transaction has ended, and reads each copy through its
// node and from its broker. Each wait has the limit within.
func (x *transactions) finish(ctx context.Context, within time.Duration) {
	await := func(what string, f func(context.Context) error) {
		limit, cancel := context.WithTimeout(ctx, within)
		defer cancel()
		if err := harness.WaitUntil(limit, 100*time.Millisecond, f); err != nil {
			x.l.fatal("%s: %v", what, err)
		}
	}
	await("no commit after the last fault", func(ctx context.Context) error { return x.awaitCommits(ctx, 1) })
	x.stopWorking()
	x.workers.Wait()
	await("the coordinator keeps a transaction open", x.allEnded)
	await("the ends of the logs cannot be read", x.noteEnds)
	if x.copying {
		await("the copiers' offsets cannot be read", x.notePositions)
	}
	x.close()
	x.readers.Wait()
	x.readLast(ctx, within)
}

// allEnded returns an error unless the coordinator lists transactional ids, and none with a transaction.
func (x *transactions) allEnded(ctx context.Context) error {
	var busy error
	err := x.askCoordinator(ctx, kmsg.NewPtrListTransactionsRequest(), func(r kmsg.Response) error {
		list := r.(*kmsg.ListTransactionsResponse)
		if list.ErrorCode != 0 {
			return kerr.ErrorForCode(list.ErrorCode)
		}
		if len(list.TransactionStates) == 0 {
			return kerr.NotCoordinator
		}
		for _, s := range list.TransactionStates {
			if state := s.TransactionState; state != "Empty" && state != "CompleteCommit" && state != "CompleteAbort" {
				busy = fmt.Errorf("%s is %s", s.TransactionalID, state)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return busy
}
