//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// move is a broker whose clients keep running while a node takes its port.
type move struct {
	t    *testing.T
	ctx  context.Context
	addr string // that the clients know

	load       *harness.Workload
	group      *oldReaders
	idle, open *kgo.Client // transactional producers: between two transactions, and in one
	known      kmsg.MetadataResponseTopic
	stopped    time.Time
}

const movedPartitions = 3

// TestMove puts a node in the place of a broker, adds another, and then goes back to that one's broker.
func TestMove(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	m := &move{t: t, ctx: ctx}
	var loopback int
	c := harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1, Spare: 1,
		Settings: func(*harness.Node) []string { return []string{"topics.adopt=all", "raft.founders=1"} },
		Prepare: func(_ *testing.T, n *harness.Node) {
			if n.ID == 1 {
				loopback, n.Broker.Port = n.Broker.Port, n.KafkaPort
			}
		},
		Seed: func(c *harness.Cluster) {
			n := c.Node(1)
			m.addr = n.KafkaAddr()
			m.before(n.Broker)
			n.Upstream = n.Broker.Machine.Addr(loopback)
			m.doctor(c, n)
			m.stopped = time.Now()
			n.Broker.Stop(t)
			n.Broker.Port = loopback
			m.must(n.Broker.WriteProperties())
			m.must(n.Broker.Spawn()) // the node starts while the broker does
		}})
	m.must(m.load.H.WaitAcks(ctx, movedPartitions, time.Now(), 3))
	t.Logf("writes paused for %s; %s", m.load.H.WorstGap([]int32{0, 1, 2}, m.stopped, time.Now()), c.LogLines("took over"))
	m.after()
	m.grow(c)
	m.must(m.load.StopProducing(ctx))
	m.must(m.load.WaitConsumed(ctx))
	c.WaitBrokersHold(c.Nodes, "plain", m.load.H.Ends())
	m.load.H.Check(c.ReadBrokers(c.Nodes, "plain", movedPartitions), movedPartitions).Report(t)
	c.Verify()
	m.leave(c)
}

func (m *move) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

var emptySettings = []string{"cleanup.policy", "compact", "compression.type", "gzip", "max.message.bytes", "70000"}

func (m *move) before(b *harness.Broker) {
	create := &kmsg.CreateTopicsRequest{Version: 5, TimeoutMillis: 20_000, Topics: []kmsg.CreateTopicsRequestTopic{harness.NewTopic("empty", 12, emptySettings...),
		harness.NewTopic("plain", movedPartitions), harness.NewTopic("read", movedPartitions), harness.NewTopic("payments", 1)}}
	_, err := harness.RawCall[*kmsg.CreateTopicsResponse](m.ctx, m.addr, create)
	m.must(err)
	b.Stop(m.t) // raises the leader epochs
	b.Restart(m.t)
	_, err = harness.RawCall[*kmsg.AlterClientQuotasResponse](m.ctx, m.addr, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: new("slow")}}, Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1000}}}}})
	m.must(err)
	harness.ProduceAll(m.t, harness.NewHistory("read"), []string{m.addr}, "p", movedPartitions, 20)
	m.group = &oldReaders{a: &adoptee{topic: "read", partitions: movedPartitions, ends: map[int32]int64{0: 20, 1: 20, 2: 20}}}
	m.group.start(m.ctx, m.t, []string{m.addr})
	m.idle, m.open = m.producer("idle"), m.producer("open")
	m.must(m.transact(m.idle, "1", kgo.TryCommit))
	m.must(m.transact(m.idle, "aborted", kgo.TryAbort))
	m.must(m.open.BeginTransaction())
	m.must(m.open.ProduceSync(m.ctx, kgo.StringRecord("first half")).FirstErr())
	m.load = harness.StartWorkload(m.t, []string{m.addr}, "plain", movedPartitions, 20*time.Millisecond, "p1", "p2")
	m.must(m.load.H.WaitAcks(m.ctx, movedPartitions, time.Now(), 3))
	m.known = m.topic("plain")
}

func (m *move) producer(id string) *kgo.Client {
	opts := harness.ClientOpts([]string{m.addr})
	cl, err := kgo.NewClient(append(opts, kgo.TransactionalID(id), kgo.TransactionTimeout(5*time.Minute), kgo.DefaultProduceTopic("payments"))...)
	m.must(err)
	m.t.Cleanup(cl.Close)
	return cl
}

func (m *move) transact(cl *kgo.Client, value string, end kgo.TransactionEndTry) error {
	m.t.Helper()
	m.must(cl.BeginTransaction())
	m.must(cl.ProduceSync(m.ctx, kgo.StringRecord(value)).FirstErr())
	return cl.EndTransaction(m.ctx, end)
}

func (m *move) topic(name string) kmsg.MetadataResponseTopic {
	resp, err := harness.RawCall[*kmsg.MetadataResponse](m.ctx, m.addr, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}})
	m.must(err)
	return resp.Topics[0]
}

func (m *move) doctor(c *harness.Cluster, n *harness.Node) {
	m.must(n.WriteConfig(c.Nodes, filepath.Base(c.Dir), 3, "wal"))
	out, err := exec.CommandContext(m.ctx, n.Bin, "doctor", "--verbose", "--config", n.ConfFile(), "--set", "topics.adopt=all").CombinedOutput()
	// The test has no network of its own, so it does not cut the clients off. Its transactional producers rest during the restart.
	refusals := strings.Count("\n"+string(out), "\nerror ")
	for _, want := range []string{"ids are active: ", "still serves its clients at " + m.addr, "4 topics with", "a transaction is open in payments", "set cluster.id to the broker's"} {
		if refusals != 1 || !strings.Contains(string(out), want) {
			m.t.Fatalf("doctor does not say %q: %v\n%s", want, err, out)
		}
	}
}

func (m *move) after() {
	if now := m.topic("plain"); now.TopicID != m.known.TopicID || now.Partitions[0].LeaderEpoch < max(1, m.known.Partitions[0].LeaderEpoch) {
		m.t.Errorf("clients knew %+v, and see %+v", m.known, now)
	}
	config, err := topicConfig(m.ctx, m.addr, "empty")
	if n := len(m.topic("empty").Partitions); err != nil || n != 12 || config["cleanup.policy"] != "compact" {
		m.t.Errorf("the topic without records has %d partitions and the policy %q: %v", n, config["cleanup.policy"], err)
	}
	m.group.goOn(m.ctx, m.t, []string{m.addr}, m.group.a.ends)
	m.must(m.transact(m.idle, "2", kgo.TryCommit))
	m.must(m.open.ProduceSync(m.ctx, kgo.StringRecord("second half")).FirstErr())
	if m.open.EndTransaction(m.ctx, kgo.TryCommit) == nil {
		m.t.Error("half a transaction was committed")
	}
	m.must(m.open.EndTransaction(m.ctx, kgo.TryAbort))
	m.must(m.transact(m.open, "3", kgo.TryCommit))
	if got := m.committed(m.addr, "3"); got != "[1 2 3]" {
		m.t.Fatalf("committed are %s", got)
	}
}

func (m *move) grow(c *harness.Cluster) {
	n := c.Spare[0]
	m.must(n.Broker.Format(m.ctx))
	m.must(n.Broker.Start(m.ctx))
	n.Upstream = n.Broker.Addr()
	c.Nodes, c.Spare = append(c.Nodes, n), nil
	m.must(n.WriteConfig(c.Nodes, filepath.Base(c.Dir), harness.EnvInt(m.t, "E2E_GROUPS", 3), harness.EnvOr("E2E_LOG_STORE", "wal")))
	m.cli(c.Node(1), "members", "add", "2", "--address", n.RaftAddr())
	n.StartProxy(m.t)
	c.WaitHealthyWithin(2 * time.Minute)
	m.must(m.transact(m.idle, "aborted", kgo.TryAbort))
	m.must(m.transact(m.idle, "4", kgo.TryCommit))
	quotas, err := harness.RawCall[*kmsg.DescribeClientQuotasResponse](m.ctx, n.Broker.Addr(), &kmsg.DescribeClientQuotasRequest{
		Components: []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "client-id", Match: new("slow")}}})
	if err != nil || len(quotas.Entries) != 1 {
		m.t.Errorf("the quotas of the second broker: %+v, %v", quotas, err)
	}
	m.cli(c.Node(1), "backup", "prepare")
}

func (m *move) cli(n *harness.Node, args ...string) string {
	m.t.Helper()
	out, err := n.CLI(m.ctx, args...)
	if err != nil {
		m.t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return out
}

func (m *move) leave(c *harness.Cluster) {
	_, err := c.Node(1).HandBack(m.ctx, false)
	m.must(err)
	m.must(m.transact(m.idle, "5", kgo.TryCommit)) // the cluster goes on
	if reports, err := c.Node(1).HandBack(m.ctx, true); err != nil || reports[1].WithFillers+reports[2].WithFillers == 0 {
		m.t.Errorf("the nodes name no fillers: %+v, %v", reports, err)
	}
	n := c.Node(2)
	for _, n := range c.Nodes {
		n.StopProxy(m.t)
	}
	if out, err := n.CLI(m.ctx, "leave", "--log-dir", n.Broker.DataDir()); err == nil || !strings.Contains(err.Error(), "still runs") {
		m.t.Errorf("the files of a running broker: %v\n%s", err, out)
	}
	n.Broker.Stop(m.t)
	m.t.Log(m.cli(n, "leave", "--log-dir", n.Broker.DataDir()))
	n.Broker.Restart(m.t)
	want := map[string]string{"message.timestamp.after.max.ms": "3600000"} // Kafka's default
	for pair := range slices.Chunk(emptySettings, 2) {
		want[pair[0]] = pair[1]
	}
	brokersSay(c, "empty", want, c.Nodes...)
	for _, n := range c.Nodes {
		if got := m.committed(n.Broker.Addr(), "5"); got != "[1 2 3 4 5]" {
			m.t.Errorf("a consumer of the broker of node %d reads %s", n.ID, got)
		}
	}
}

// committed reads the transactions' topic up to a record.
func (m *move) committed(addr, last string) string {
	cl, err := kgo.NewClient(append(harness.ClientOpts([]string{addr}), kgo.ConsumeTopics("payments"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	m.must(err)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(m.ctx, 30*time.Second)
	defer cancel()
	var values []string
	for !slices.Contains(values, last) && ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Key)+string(r.Value)) })
	}
	return fmt.Sprint(values)
}
