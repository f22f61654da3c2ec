package nextsteps

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// roomForProducers is what limits.memory_budget allows at first.
const roomForProducers = 100

var raiseBudget = []step{
	by("raise limits.memory_budget on all nodes", func(s *site) {
		for id, m := range s.machines {
			m.parts = nil
			s.Stop(id)
			s.Start(id)
			s.pass(3 * time.Second)
		}
	}),
	skip(", or let applications reuse their producers"),
}

var ofClients = []scenario{
	{kind: finding.LimitNear, settings: smallBudget, fault: newProducers(roomForProducers * 6 / 10), steps: raiseBudget},

	{kind: finding.LimitReached, settings: smallBudget, fault: newProducers(2 * roomForProducers), steps: raiseBudget},

	{kind: finding.TransactionStuck, only: onBroker, settings: allowTransactions, fault: func(s *site) {
		p := newTransaction(s, 2)
		a := s.member().Applier
		a.Edit(func() { a.Stalled = true })
		s.coordinator().EndTransaction(p.TransactionalProducer, true, func(int16) {}) // the finding shows that it was decided
	}, steps: []step{
		by("bring back the leaders of its partitions; the coordinator then completes the transaction", func(s *site) { s.member().Applier.Release(nil) })}},

	{kind: finding.TransactionsThrottled, only: onBroker, settings: allowTransactions, fault: throttle, steps: []step{
		by("the throttling ends by itself", func(s *site) {
			a := s.member().Applier
			a.Edit(func() { a.Replica.Backlogs = nil })
		}),
		skip("; if it keeps coming back, check that broker's CPU and disk, or let the producers commit less often")}},
}

func smallBudget(s *site) {
	for _, m := range s.machines {
		m.parts = func(c *clustertest.Config) { c.StateLimits.Memory = roomForProducers * fsm.ProducerMemory }
	}
}

// newProducers lets idempotent producers write a record each. Those above the limit are refused.
func newProducers(count int) func(*site) {
	return func(s *site) {
		s.pass(2 * time.Second)
		leader := s.LeaderOf(clustertest.TopicGroup(s.topic, 0))
		for i := range int64(count) {
			s.Produce(leader, s.topic, 0, clustertest.Batch(fsm.ClientProducerBase+i, 0, "v"))
		}
	}
}

func allowTransactions(s *site) {
	for _, m := range s.machines {
		m.parts = func(c *clustertest.Config) {
			c.Transactions.StuckAfter, c.Transactions.EndWait = time.Second, clustertest.Wait
			report := c.Broker
			c.Broker = func() announce.BrokerReport {
				b := report()
				b.Profile = &broker.Profile{Transactions: broker.TransactionSupport{Examined: true, Able: true}}
				return b
			}
		}
	}
}

func (s *site) coordinator() proxy.Transactions {
	return s.LeaderOf(fsm.CatalogGroup).Cluster.Transactions
}

// transaction is an open transaction with one partition.
type transaction struct {
	proxy.TransactionalProducer
	site      *site
	partition int32
	sequence  int32
}

// newTransaction returns one that has written a record.
func newTransaction(s *site, partition int32) *transaction {
	s.pass(3 * time.Second) // the preferred leaders take over
	t := &transaction{site: s, partition: partition}
	t.TransactionalProducer = proxy.TransactionalProducer{ID: "tx", Producer: -1, Epoch: -1,
		From: proxy.Origin{Connection: 1, Accepted: s.LeaderOf(fsm.CatalogGroup).Cluster.Transactions.CatalogIndex()}}

	codes := make(chan int16, 1)
	s.Until("a producer id", func() bool {
		s.coordinator().InitProducer(s.Ctx(), t.TransactionalProducer, 10*time.Minute, func(producer int64, epoch, code int16) {
			t.Producer, t.Epoch = producer, epoch
			codes <- code
		})
		return <-codes == 0
	})
	s.Until("the partition is added", func() bool {
		s.coordinator().AddPartitions(t.TransactionalProducer, []proxy.TopicPartition{s.topic.At(partition)}, func(code int16) { codes <- code })
		return <-codes == 0
	})
	s.Until("a record is written", t.write)
	return t
}

func (t *transaction) write() bool {
	const attributesAt, epochAt, checksumAt, transactional = 21, 51, 17, 1 << 4
	raw := clustertest.Batch(t.Producer, t.sequence, "v")
	binary.BigEndian.PutUint16(raw[attributesAt:], transactional)
	binary.BigEndian.PutUint16(raw[epochAt:], uint16(t.Epoch))
	binary.BigEndian.PutUint32(raw[checksumAt:], crc32.Checksum(raw[attributesAt:], crc32.MakeTable(crc32.Castagnoli)))

	s, done := t.site, make(chan proxy.AppendResult, 1)
	in := proxy.ProduceTransaction{ID: t.ID}
	s.LeaderOf(clustertest.TopicGroup(s.topic, t.partition)).Cluster.Transactions.AppendInTransaction(s.Ctx(), in, s.topic, t.partition,
		kafkawire.Part{Batch: raw}, time.Now().Add(clustertest.Wait), func(a proxy.AppendResult) { done <- a })
	if (<-done).Code != 0 {
		return false
	}
	t.sequence++
	return true
}

// throttle lets the subject's broker gain only slowly on a partition to which a transaction writes.
func throttle(s *site) {
	t := newTransaction(s, 0)
	a, began := s.member().Applier, time.Now()
	a.Edit(func() {
		a.Replica.Backlogs = func(group uint32) map[fsm.TP]apply.Backlog {
			if group != clustertest.TopicGroup(s.topic, 0) {
				return nil
			}
			n := uint64(time.Since(began).Milliseconds())
			return map[fsm.TP]apply.Backlog{{Topic: s.topic.ID}: {Oldest: 1, Work: apply.Work{Committed: n, Written: 2 * n, Transactional: 2 * n}}}
		}
	})

	for range 80 {
		t.write()
		s.pass(100 * time.Millisecond)
	}
}
