//go:build e2e

package chaos

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/links"
	"lockstep/e2e/harness/shares"
)

// mutantRun is one run of a schedule. Its methods are called from the test
// goroutine only.
type mutantRun struct {
	t       *testing.T
	ctx     context.Context
	c       *harness.Cluster
	net     *links.Network
	l       *load
	log     *check.Log
	d       *deletion     // nil unless the schedule is about deletion
	tx      *transactions // likewise
	queue   *shares.Group // likewise
	brokers brokerRelays
	topic   loadTopic
	lost    *harness.Node // for good; may be nil
	seq     int           // of the directed producer
}

// runMutant runs a schedule on a cluster of its own and returns what the
// checker says, and how long the schedule took.
func runMutant(t *testing.T, mc mutantCase, mutant string) (check.Report, time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	w := links.NewNetwork(t)
	var via func(*harness.Broker) string
	brokers := brokerRelays{}
	if mc.relayed {
		via = brokers.via(t)
	}
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Via: via, Groups: 1, Program: &harness.Sabotaged, Seed: mc.seed, Witness: mc.witness, MayDiverge: mutant != "", PeerAddr: w.Addr, Prepare: func(_ *testing.T, n *harness.Node) {
		n.Env = []string{mutantVariable + "=" + mutant}
	}, Settings: func(n *harness.Node) []string {
		s := []string{"recovery.rebuild=manual"}
		if mc.settings != nil {
			s = append(s, mc.settings(n)...)
		}
		return s
	}})
	file, err := os.Create(filepath.Join(c.Dir, "history.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	checker := check.New(check.Need{})
	m := &mutantRun{t: t, ctx: ctx, c: c, net: w, brokers: brokers, log: check.NewLog(file, checker), topic: loadTopic{"m", 2}}
	m.l = newLoad(t, c, m.log, m.topic)
	m.l.assigned("reader", c.Nodes[0])
	if mc.prepare != nil {
		mc.prepare(m)
	}
	begin := time.Now()
	mc.run(m)
	took := time.Since(begin)
	if took > scheduleLimit {
		t.Errorf("the schedule took %s, want at most %s", took, scheduleLimit)
	}
	m.finish(checker, mc.quarantine)
	return checker.Finish(), took
}

// finish drains what can be drained and writes the rest of the history. What
// does not come right within some seconds is reported to the checker.
func (m *mutantRun) finish(checker *check.Checker, quarantineExpected bool) {
	ctx, cancel := context.WithTimeout(m.ctx, time.Minute)
	defer cancel()
	within := func(d time.Duration, f func(ctx context.Context) error) error {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		return harness.WaitUntil(ctx, 100*time.Millisecond, f)
	}
	if m.d != nil {
		m.d.finish(ctx, 20*time.Second, true)
	}
	if m.tx != nil {
		m.tx.finish(ctx, 20*time.Second) // beyond an abandoned transaction's timeout and the cleanup interval
	}
	if err := within(5*time.Second, func(ctx context.Context) error { return m.l.finishProducing(ctx) }); err != nil {
		m.l.fatal("producers got no answer: %v", err)
	}
	if m.queue != nil {
		if err := m.queue.Finish(ctx); err != nil {
			m.l.fatal("the share group: %v", err)
		}
	}
	left := slices.DeleteFunc(m.c.Serving(), func(n *harness.Node) bool { return n == m.lost })
	whole := func() []*harness.Node {
		return slices.DeleteFunc(slices.Clone(left), func(n *harness.Node) bool { return len(n.LogLines("partition quarantined")) > 0 })
	}
	err := within(10*time.Second, func(ctx context.Context) error {
		if nodes := whole(); len(nodes) < len(left) && !quarantineExpected {
			return nil // it will not come right any more
		}
		return m.l.brokersHold(ctx, whole())
	})
	if err != nil {
		m.l.fatal("brokers do not come up to date: %v", err)
	}
	if lines := m.c.LogLines("partition quarantined"); len(lines) > 0 && !quarantineExpected {
		m.l.fatal("partitions were quarantined, first: %s", lines[0])
	}
	reading, cancelReading := context.WithTimeout(ctx, 3*time.Second)
	defer cancelReading()
	m.l.finishReading(reading)
	if err := m.l.dump(ctx, whole()); err != nil {
		m.l.fatal("brokers cannot be read: %v", err)
	}
	m.l.report(checker)
	if err := m.log.Flush(); err != nil {
		m.t.Error(err)
	}
}

// load starts a producer that keeps on.
func (m *mutantRun) load() {
	m.loadEvery(25 * time.Millisecond)
}

func (m *mutantRun) loadEvery(tick time.Duration) {
	m.l.idempotent("idem", m.topic, tick, kgo.NoCompression())
}

// acks returns when every partition got n more acknowledgements, or when it is
// clear that it does not.
func (m *mutantRun) acks(n int) {
	ctx, cancel := context.WithTimeout(m.ctx, 4*time.Second)
	defer cancel()
	if err := m.l.waitAcks(ctx, n); err != nil {
		m.t.Logf("the schedule goes on: %v", err)
	}
}

func (m *mutantRun) leader() *harness.Node {
	m.t.Helper()
	var leaders map[int]int
	harness.WaitFor(m.t, "a leader", 10*time.Second, func(ctx context.Context) (err error) {
		if leaders, err = m.c.Leaders(ctx); err == nil && leaders[0] == 0 {
			err = fmt.Errorf("there is none")
		}
		return err
	})
	return m.c.Node(leaders[0])
}

// newLeader returns when another node announces that it leads.
func (m *mutantRun) newLeader(old *harness.Node) (leader *harness.Node) {
	m.t.Helper()
	harness.WaitFor(m.t, "another leader", 8*time.Second, func(ctx context.Context) error {
		for _, n := range m.c.Others(old.ID) {
			led, err := harness.PartitionLeaders(ctx, n, m.topic.name, m.topic.partitions)
			if err != nil {
				return err
			}
			if led[0] != n.ID {
				continue
			}
			leader = n
			return nil
		}
		return fmt.Errorf("none yet")
	})
	return leader
}

// isolate cuts a node off from its peers, not from its clients.
func (m *mutantRun) isolate(n *harness.Node) (undo func()) {
	var undos []func()
	for _, o := range m.c.Others(n.ID) {
		undos = append(undos, m.net.Reset(n.ID, o.ID))
	}
	return func() {
		for _, f := range undos {
			f()
		}
	}
}

func (m *mutantRun) kill(nodes ...*harness.Node) {
	m.t.Helper()
	for _, n := range nodes {
		if err := n.Proc.Signal(9); err != nil {
			m.t.Fatal(err)
		}
	}
	for _, n := range nodes {
		if err := n.Proc.Kill9(); err != nil {
			m.t.Fatal(err)
		}
	}
}

// send sends one record to each partition, through one node, and returns how
// many were acknowledged.
func (m *mutantRun) send(to *harness.Node, timeout time.Duration) (acked int) {
	for p := range m.topic.partitions {
		m.seq++
		conn := &harness.KeptConn{Addr: to.KafkaAddr()}
		outcome := m.l.sendPlain("directed", m.seq, m.topic.name, p, conn, timeout)
		conn.Close()
		if outcome == check.OK {
			acked++
		}
	}
	return acked
}

// sendFor sends one record after the other to a node for some time.
func (m *mutantRun) sendFor(to *harness.Node, d, timeout time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		m.send(to, timeout)
	}
}

// sendUntil sends to the current leader until some rounds were acknowledged.
func (m *mutantRun) sendUntil(rounds int) {
	m.t.Helper()
	harness.WaitFor(m.t, "acknowledgements", 8*time.Second, func(ctx context.Context) error {
		for _, n := range m.c.Nodes {
			if !n.Running() {
				continue
			}
			led, err := harness.PartitionLeaders(ctx, n, m.topic.name, m.topic.partitions)
			if err != nil || led[0] != n.ID {
				continue
			}
			if m.send(n, time.Second) == int(m.topic.partitions) {
				rounds--
			}
		}
		if rounds > 0 {
			return fmt.Errorf("%d rounds to go", rounds)
		}
		return nil
	})
}
