//go:build synctests

package slips

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/adopt/decisions"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/testkit/raftwire"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/testdir"
	"lockstep/internal/testkit/wiretest"
)

const (
	invoices           = "invoices"
	invoicesPartitions = 4
	// rewound is a group whose offset is committed in a transaction, and then reset by a plain commit.
	rewound = "rewound"
)

var workers = []string{"worker-0", "worker-1", "worker-2"}

// TestRecoverTransactions loses all nodes while exactly-once workers run, and lets one broker go on alone. The seeds take turns: a
// cluster of one, a survivor whose catalog is behind, and one whose other Raft group is behind.
func TestRecoverTransactions(t *testing.T) {
	first := fromEnvironment(t, "SIM_SEED", 1)
	for i := range fromEnvironment(t, "SIM_ROUNDS", 3) {
		t.Run(fmt.Sprintf("seed-%d", first+i), func(t *testing.T) {
			dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
			synctest.Test(t, func(t *testing.T) {
				r := newAloneRound(t, first+i, dir)
				defer r.close(artifacts)
				defer r.apps.stop()
				r.play()
			})
		})
	}
}

type aloneRound struct {
	*recoveryRound
	admin *broker.Admin // of the survivor's broker

	ackedMu sync.Mutex
	acked   map[string]int64 // by worker, its last acknowledged transaction
}

func newAloneRound(t *testing.T, seed uint64, dir string) *aloneRound {
	c := cluster{Nodes: 3, Groups: 2, ShortLogs: seed%2 == 0}
	if seed%3 == 0 {
		c.Nodes = 1
	}
	r := &aloneRound{recoveryRound: &recoveryRound{round: newRound(t, seed, plan{cluster: c}, dir)}, acked: make(map[string]int64)}
	r.survivor = r.machines[r.rnd.IntN(c.Nodes)]
	r.apps = newApplications(r.round)
	r.net.Intercept(func(from, to int32) (there, back simnet.Relay) {
		if from == to || from >= writersHost {
			return simnet.Unchanged, simnet.Unchanged
		}
		return raftwire.Relays(r.dropIfLagging)
	})
	return r
}

func (r *aloneRound) play() {
	r.admin = r.brokerOf(r.survivor)
	defer r.admin.Close()
	r.startWithOrders()
	r.checkTableEmpties()
	r.rewind()
	for _, name := range workers {
		r.apps.writers.Go(func() { r.work(r.apps.writing, name, 1<<30) })
	}
	r.pass(2 * time.Second)
	r.loseAllNodes()

	state, err := standalone.Read(r.t.Context(), r.admin)
	r.must(err)
	partial, err := state.Decisions.FindPartial(r.t.Context(), r.admin, len(r.machines) == 1)
	r.must(err)
	for range 2 { // the command may be repeated
		_, err = standalone.HandBack(r.t.Context(), r.admin, state)
		r.must(err)
		refused, err := state.Decisions.CommitOffsets(r.t.Context(), r.admin)
		r.must(err)
		if len(refused) > 0 {
			r.fail("offsets of commits", "the broker has refused %+v", refused)
		}
	}
	r.checkTransactions(partial)
}

func (r *aloneRound) startWithOrders() {
	for _, m := range r.machines {
		m.start()
	}
	r.heal()
	r.createTopics(topic{orders, 1, nil}, topic{invoices, invoicesPartitions, nil})
	r.heal()
	r.fillOrders()
}

// fillOrders makes the input longer than any offset that the workers commit.
func (r *aloneRound) fillOrders() {
	client, closeClient := r.apps.newClient(r.apps.writing)
	defer closeClient()
	records := make([]*kgo.Record, 2000)
	for i := range records {
		records[i] = &kgo.Record{Topic: orders}
	}
	r.must(client.ProduceSync(r.apps.writing, records...).FirstErr())
}

// work commits the offset n with the record "name n" in each partition. It stops at the first error.
func (r *aloneRound) work(ctx context.Context, name string, last int64) {
	client, closeClient := r.apps.newClient(ctx, kgo.TransactionalID(name), kgo.TransactionTimeout(time.Minute), wiretest.EitherProtocol(name))
	defer closeClient()

	for n := int64(1); n <= last && client.BeginTransaction() == nil; n++ {
		if fillTransaction(ctx, client, name, n) != nil || client.EndTransaction(ctx, kgo.TryCommit) != nil {
			return
		}

		r.ackedMu.Lock()
		r.acked[name] = n
		r.ackedMu.Unlock()
		<-time.After(100 * time.Millisecond)
	}
}

func fillTransaction(ctx context.Context, client *kgo.Client, name string, n int64) error {
	var records []*kgo.Record
	for partition := range int32(invoicesPartitions) {
		records = append(records, &kgo.Record{Topic: invoices, Partition: partition, Value: fmt.Appendf(nil, "%s %d", name, n)})
	}
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	return stageOffset(ctx, client, name, n)
}

func stageOffset(ctx context.Context, client *kgo.Client, name string, offset int64) error {
	id, epoch, err := client.ProducerID(ctx)
	if err != nil {
		return err
	}
	added, err := (&kmsg.AddOffsetsToTxnRequest{TransactionalID: name, ProducerID: id, ProducerEpoch: epoch, Group: name}).RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(added.ErrorCode); err != nil {
		return err
	}

	staged, err := (&kmsg.TxnOffsetCommitRequest{TransactionalID: name, ProducerID: id, ProducerEpoch: epoch, Group: name, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: orders,
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}}).RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(staged.Topics[0].Partitions[0].ErrorCode)
}

// checkTableEmpties wants the rows of finished transactions to be deleted.
func (r *aloneRound) checkTableEmpties() {
	rows := func() []string {
		all, err := r.admin.ReadTable(r.t.Context(), decisions.Topic)
		r.must(err)
		return slices.DeleteFunc(slices.Collect(maps.Keys(all)), func(key string) bool {
			return !strings.HasPrefix(key, "commit/producer/") && !strings.HasPrefix(key, "commit/offset/")
		})
	}
	r.work(r.apps.writing, "early", 5)
	r.pass(time.Second)
	if stored := rows(); len(stored) != 2 {
		r.fail("bounded decisions", "five transactions of one producer are stored as %q", stored)
	}
	if r.seed%4 != 3 {
		return
	}
	r.pass(2 * time.Minute)
	if stored := rows(); len(stored) > 0 {
		r.fail("bounded decisions", "the broker has all markers and offsets, and still has %q", stored)
	}
}

// rewind leaves a stored decision behind whose offset is outdated.
func (r *aloneRound) rewind() {
	r.work(r.apps.writing, rewound, 3)
	client, closeClient := r.apps.newClient(r.apps.writing)
	defer closeClient()

	resp, err := (&kmsg.OffsetCommitRequest{Group: rewound, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: orders, TopicID: r.ordersID(),
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}}}}}).RequestWith(r.apps.writing, client)
	r.must(err)
	r.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	r.pass(10 * time.Second) // in which a plain commit reaches the broker
}

func (r *aloneRound) ordersID() [16]byte {
	resp, err := ask[*kmsg.MetadataResponse](r.survivor, kafkaPort, &kmsg.MetadataRequest{Version: 10, Topics: []kmsg.MetadataRequestTopic{{Topic: new(orders)}}})
	r.must(err)
	return resp.Topics[0].TopicID
}

func (r *aloneRound) loseAllNodes() {
	if len(r.machines) > 1 && r.rnd.IntN(2) == 0 {
		r.tell("node %s is down for a while", r.survivor)
		r.survivor.stopNode()
		r.pass(4 * time.Second)
		r.survivor.startNode()
		r.pass(time.Duration(1+r.rnd.IntN(10)) * tick)
	}
	r.survivor.faults.delay.Set(time.Duration(r.rnd.IntN(30)) * time.Millisecond)
	if len(r.machines) > 1 {
		group := uint32(r.seed%3 - 1)
		r.tell("node %s misses the end of Raft group %d", r.survivor, group)
		r.setLag(map[uint32]time.Time{group: time.Now()})
	}
	<-time.After(3*time.Second + time.Duration(r.rnd.Int64N(int64(time.Second))))

	r.tell("all nodes are lost")
	r.survivor.stopNode()
	for _, m := range r.lost() {
		m.stopNode()
	}
	r.apps.stop()
	r.survivor.faults.delay.Set(0)
	<-time.After(time.Second) // the broker finishes the requests that it has
}

// committedInvoices returns the partitions in which a read_committed consumer of the broker gets each value.
func (r *aloneRound) committedInvoices() map[string][]int32 {
	client, closeClient := r.apps.newClient(r.t.Context(), kgo.SeedBrokers(r.survivor.address(brokerPort)), r.apps.dialFrom(r.survivor.id),
		kgo.ConsumeTopics(invoices), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(tick))
	defer closeClient()

	ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Second)
	defer cancel()
	seen := make(map[string][]int32)
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(rec *kgo.Record) { seen[string(rec.Value)] = append(seen[string(rec.Value)], rec.Partition) })
	}
	return seen
}

func (r *aloneRound) offsetOf(group string) int64 {
	offsets, err := r.admin.GroupOffsets(r.t.Context(), group, "")
	r.must(err)
	if len(offsets[orders]) == 0 {
		return 0
	}
	return offsets[orders][0].Offset
}

func (r *aloneRound) checkTransactions(partial []decisions.Partial) {
	if got := r.offsetOf(rewound); got != 1 {
		r.fail("later commits", "a plain commit has reset the offset 3 of a transaction to 1, and the broker has %d", got)
	}

	seen := r.committedInvoices()
	for _, name := range workers {
		offset := r.offsetOf(name)
		r.t.Logf("%s: %d acknowledged, offset %d", name, r.acked[name], offset)
		for n := offset + 1; n <= r.acked[name]+1; n++ {
			if value := fmt.Sprint(name, " ", n); len(seen[value]) > 0 {
				r.fail("offsets of commits", "the broker shows %q as committed, and the group's offset is %d", value, offset)
			}
		}
		if offset == 0 || len(r.machines) == 1 && offset < r.acked[name] {
			r.fail("whole transactions", "%d transactions of %s were acknowledged, and the broker has %d", r.acked[name], name, offset)
		}
		for n := range offset {
			r.checkWholeOrNamed(name, n+1, seen, partial)
		}
	}
}

func (r *aloneRound) checkWholeOrNamed(name string, n int64, seen map[string][]int32, partial []decisions.Partial) {
	has := seen[fmt.Sprint(name, " ", n)]
	for partition := range int32(invoicesPartitions) {
		isNamed := slices.ContainsFunc(partial, func(p decisions.Partial) bool {
			return p.ID == "" || p.ID == name && slices.Contains(p.Groups, name) && slices.Contains(p.Partitions, fmt.Sprint(invoices, "/", partition))
		})
		if !slices.Contains(has, partition) && (len(r.machines) == 1 || !isNamed) {
			r.fail("whole transactions", "the offset of %s covers its transaction %d, which only the partitions %v have; named are %+v", name, n, has, partial)
		}
	}
}
