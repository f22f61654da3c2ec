package transactions_test

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// rig has brokers that hold transactions, and a topic whose partition n is in Raft group n.
type rig struct {
	*clustertest.Rig
	topic *proxy.Topic
}

type starter func(*testing.T, func(*clustertest.Config)) *clustertest.Rig

// start lets requests wait for an end as long as it takes, unless edit says otherwise.
func start(t *testing.T, with starter, edit func(*clustertest.Config)) *rig {
	t.Helper()
	r := &rig{Rig: with(t, func(c *clustertest.Config) {
		holdsTransactions(c)
		if c.Transactions.EndWait = clustertest.Wait; edit != nil {
			edit(c)
		}
	})}
	r.topic = r.Create(r.Members[1], "orders", clustertest.Groups)
	for _, m := range r.Members {
		r.Sees(m, "the topic", func(s *clientview.Published) bool { return s.View.Topics.Named("orders") != nil })
	}
	return r
}

// holdsTransactions lets a node's broker pass the examination, unless the test gives it a profile.
func holdsTransactions(c *clustertest.Config) {
	report := c.Broker
	c.Broker = func() announce.BrokerReport {
		b := report()
		if b.Profile == nil {
			b.Profile = &broker.Profile{Transactions: broker.TransactionSupport{Examined: true, Able: true}}
		}
		return b
	}
}

func (r *rig) at(partition int32) fsm.TP { return fsm.TP(r.topic.At(partition)) }

// leader returns the running node that leads a group in the highest term.
func (r *rig) leader(group uint32) (m *clustertest.Member) {
	r.T.Helper()
	r.Until("a leader", func() bool {
		term := uint64(0)
		for _, c := range r.Members {
			if l := c.Node.Group(group).Leading.Get(); l != nil && l.Term > term {
				m, term = c, l.Term
			}
		}
		return m != nil
	})
	return m
}

// hold keeps what is committed from a node's broker. It returns a function that waits until n markers or
// batches wait there.
func (r *rig) hold(m *clustertest.Member) (waiting func(n int)) {
	m.Applier.Edit(func() { m.Applier.Stalled = true })
	return func(n int) {
		r.T.Helper()
		r.Until("the wait for a broker", func() bool {
			m.Applier.Mu.Lock()
			defer m.Applier.Mu.Unlock()
			return len(m.Applier.Waiters) >= n
		})
	}
}

// ends waits until every node has these log end offsets, and no open transaction in the partitions.
func (r *rig) ends(want ...int64) {
	r.T.Helper()
	for _, m := range r.Members {
		for n, end := range want {
			r.Holds(m, uint32(n), "the end of the partition", func(g *fsm.Group) bool {
				p := g.Partitions[r.at(int32(n))]
				return p != nil && p.NextOffset == end && p.StableOffset() == end
			})
		}
	}
}

// lastIs checks the outcome of a partition's last item.
func (r *rig) lastIs(partition int32, want string) {
	r.T.Helper()
	r.leader(uint32(partition)).Node.Group(uint32(partition)).Read(func(g *fsm.Group) {
		if got := g.Partitions[r.at(partition)].LastBatch.Outcome.String(); got != want {
			r.T.Errorf("partition %d ends with %s, want %s", partition, got, want)
		}
	})
}

func (r *rig) is(what string, code int16, want *kerr.Error) {
	r.T.Helper()
	if got := kerr.TypedErrorForCode(code); got != want {
		r.T.Fatalf("%s: %v, want %v", what, got, want)
	}
}

// client is a transactional producer. Like a real one it connects again, and repeats its request, after an
// error that says so.
type client struct {
	r *rig
	proxy.TransactionalProducer
	at        *clustertest.Member
	sequences [clustertest.Groups]int32

	secondProtocol bool // it sends Produce 12 and TxnOffsetCommit 5
}

func (r *rig) producer(id string, timeout time.Duration) *client {
	r.T.Helper()
	c := &client{r: r, ID: id, Producer: -1, Epoch: -1}
	r.is("InitProducerId", c.init(timeout), nil)
	return c
}

func (c *client) connect(m *clustertest.Member) {
	c.at, c.From = m, proxy.Origin{Connection: rand.Uint64() | 1, Accepted: m.Cluster.Transactions.CatalogIndex()}
}

func (c *client) call(send func(proxy.Transactions, func(int16))) (code int16) {
	c.r.T.Helper()
	c.r.Until("an answer of the coordinator", func() bool {
		if c.at == nil {
			c.connect(c.r.leader(fsm.CatalogGroup))
		}
		done := make(chan int16, 1)
		send(c.at.Cluster.Transactions, func(code int16) { done <- code })
		code = <-done
		if slices.Contains([]int16{kerr.NotCoordinator.Code, kerr.CoordinatorNotAvailable.Code, kerr.CoordinatorLoadInProgress.Code}, code) {
			c.at = nil
		}
		return c.at != nil
	})
	return code
}

func (c *client) init(timeout time.Duration) int16 {
	return c.call(func(t proxy.Transactions, done func(int16)) {
		t.InitProducer(c.r.Ctx(), c.TransactionalProducer, timeout, func(producer int64, epoch, code int16) {
			if code == 0 {
				c.Producer, c.Epoch, c.sequences = producer, epoch, [clustertest.Groups]int32{}
			}
			done(code)
		})
	})
}

func (c *client) add(partitions ...int32) int16 {
	var all []proxy.TopicPartition
	for _, n := range partitions {
		all = append(all, c.r.topic.At(n))
	}
	return c.call(func(t proxy.Transactions, done func(int16)) { t.AddPartitions(c.TransactionalProducer, all, done) })
}

func (c *client) end(commit bool) int16 {
	return c.call(func(t proxy.Transactions, done func(int16)) { t.EndTransaction(c.TransactionalProducer, commit, done) })
}

func (c *client) stage(offset int64) int16 {
	c.r.is("AddOffsetsToTxn", c.call(func(t proxy.Transactions, done func(int16)) { t.AddConsumerGroup(c.TransactionalProducer, "g", done) }), nil)
	return c.stageUnadded(offset)
}

func (c *client) stageUnadded(offset int64) int16 {
	req := &kmsg.TxnOffsetCommitRequest{Group: "g", Generation: -1}
	if c.secondProtocol {
		req.Version = 5
	}
	return c.call(func(t proxy.Transactions, done func(int16)) {
		t.StageOffsets(c.TransactionalProducer, req, []proxy.OffsetToCommit{{Partition: c.r.topic.At(0), Offset: offset}},
			func(code int16, each []int16) { done(slices.Max(append(each, code))) })
	})
}

func (c *client) batch(partition int32) []byte {
	raw := clustertest.Batch(c.Producer, c.sequences[partition], "v")
	binary.BigEndian.PutUint16(raw[21:], 1<<4) // transactional
	binary.BigEndian.PutUint16(raw[51:], uint16(c.Epoch))
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}

// sendTo sends the next batch of a partition once.
func (c *client) sendTo(m *clustertest.Member, partition int32, timeout time.Duration) int16 {
	done := make(chan proxy.AppendResult, 1)
	in := proxy.ProduceTransaction{ID: c.ID}
	if c.secondProtocol {
		in.Adds = []proxy.TopicPartition{c.r.topic.At(partition)}
	}
	m.Cluster.Transactions.AppendInTransaction(c.r.Ctx(), in, c.r.topic, partition, kafkawire.Part{Batch: c.batch(partition)}, time.Now().Add(timeout),
		func(a proxy.AppendResult) { done <- a })
	return (<-done).Code
}

func (c *client) send(partition int32) (code int16) {
	c.r.T.Helper()
	c.r.Until("an answer to a batch", func() bool {
		code = c.sendTo(c.r.leader(uint32(partition)), partition, clustertest.Wait)
		return code == 0 || !kerr.TypedErrorForCode(code).Retriable
	})
	if code == 0 {
		c.sequences[partition]++
	}
	return code
}

// write adds partitions, and sends each a record.
func (c *client) write(partitions ...int32) {
	c.r.T.Helper()
	c.r.is("AddPartitionsToTxn", c.add(partitions...), nil)
	for _, n := range partitions {
		c.r.is("Produce", c.send(n), nil)
	}
}

func (c *client) state() string { c.r.T.Helper(); return c.describe().State }

func (c *client) describe() proxy.TransactionState {
	c.r.T.Helper()
	var found map[string]proxy.TransactionState
	c.r.Until("DescribeTransactions", func() bool {
		var err error
		found, err = c.r.leader(fsm.CatalogGroup).Cluster.Transactions.DescribeTransactions(c.r.Ctx(), []string{c.ID})
		return err == nil
	})
	return found[c.ID]
}

func (c *client) becomes(state string) {
	c.r.T.Helper()
	c.r.Until("the state "+state, func() bool { return c.state() == state })
}
