//go:build e2e

// Package segments tests clusters whose new replicas are written as segment files. Their logs are at offsets
// that no fillers would reach in a test's time.
package segments

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	mib        = 1 << 20
	highOffset = 1_000_000_000_000
	// patience ends a wait for what never happens. It is no measure of speed.
	patience = 2 * time.Minute
)

// writes says what a topic gets during a test.
type writes int

const (
	nothing writes = iota
	plainRecords
	transactions
)

type topic struct {
	harness.OldTopic
	gets writes
}

// retained is a topic whose older records are deleted.
func retained(name string, start int64, gets writes) topic {
	return topic{harness.OldTopic{Name: name, Partitions: 2, Start: start, Batches: 10, Records: 10, ValueBytes: 100}, gets}
}

// compacted is a topic whose few records are spread from 0 to highOffset.
func compacted(name string, gets writes) topic {
	t := retained(name, 0, gets)
	t.Compacted, t.Gap = true, highOffset/int64(t.Batches)
	t.Config = []string{"segment.ms", "5000", "min.cleanable.dirty.ratio", "0.01"}
	return t
}

// site is a cluster with its clients.
type site struct {
	*harness.Cluster
	topics      []topic
	ledger      *ledger
	lingering   *writer // its transaction is open during a repair
	repairs     int
	stopWriters func()
}

// prepare gives a node a short Raft log, so that records come from the peers' brokers.
func prepare(_ *testing.T, n *harness.Node) {
	n.Settings = append(slices.Clone(n.Settings), "raft.snapshot_bytes=64KiB", "raft.log_retain_bytes=0", "raft.max_entry_bytes=2MiB", "raft.segment_bytes=2MiB")
	if !n.Witness {
		n.Broker.Settings = []string{"log.cleaner.backoff.ms=2000", "log.initial.task.delay.ms=1000", "log.segment.delete.delay.ms=1000"}
	}
}

// seed gives the first broker the topics.
func (s *site) seed(c *harness.Cluster) {
	s.Cluster = c
	for _, t := range s.topics {
		c.Node(1).Broker.Seed(c.T, t.OldTopic)
	}
	s.ledger = newLedger(c.T, c.Node(1).Broker, s.topics)
}

// newPair starts two brokers and a witness, which adopt the topics. Node 2 is the one that fails, and second may change it.
func newPair(t *testing.T, program *harness.Program, second func(*harness.Node), topics ...topic) *site {
	s := &site{topics: topics}
	harness.NewClusterWith(t, harness.ClusterOpts{Witness: true, Segments: true, Groups: 1, Program: program, Seed: s.seed,
		Prepare: func(t *testing.T, n *harness.Node) {
			prepare(t, n)
			if n.ID == 2 {
				second(n)
			}
		}})

	s.Node(1).Must(t, "adopt", "--all")
	s.awaitRecords()
	s.WaitHealthy()
	s.startWriters()
	return s
}

// run runs a subtest on this cluster. After a failure that is in no state for another.
func (s *site) run(name string, f func()) {
	parent := s.T
	passed := parent.Run(name, func(t *testing.T) {
		s.T = t
		f()
	})

	s.T = parent
	if !passed || parent.Failed() {
		parent.Fatalf("what follows %s has not run", name)
	}
}

func (s *site) topicsWith(w ...writes) []topic {
	return slices.DeleteFunc(slices.Clone(s.topics), func(t topic) bool { return !slices.Contains(w, t.gets) })
}

func (s *site) startWriters() {
	t, l := s.T, s.ledger
	s.lingering = l.writer(t, s.Bootstrap(), "lingering", s.topicsWith(transactions))
	s.stopWriters = l.keepWriting(t, l.writer(t, s.Bootstrap(), "", s.topicsWith(plainRecords)), l.writer(t, s.Bootstrap(), "busy", s.topicsWith(transactions)))
}

// repair runs a fault and its repair during a transaction, which then commits or aborts in turn. Every replica must be whole.
func (s *site) repair(fault func()) {
	must(s.T, s.lingering.begin(s.limited()))
	s.awaitCheckpoints()

	fault()
	s.WaitHealthyWithin(patience)

	s.repairs++
	must(s.T, s.lingering.end(s.limited(), s.repairs%2 == 0))
	s.check()
}

// awaitCheckpoints returns when no node would replay what is committed now, so that a copy must bring it.
func (s *site) awaitCheckpoints() {
	committed := map[int]uint64{}
	s.await("the checkpoints", func(ctx context.Context) (behind error) {
		status, err := s.Node(1).Status(ctx)
		if err != nil {
			return err
		}

		first := len(committed) == 0
		for _, g := range status.Groups {
			for _, m := range g.Members {
				if first {
					committed[g.Group] = max(committed[g.Group], m.CommitIndex)
				}
				if first || !s.Node(m.Node).Witness && m.TrustedIndex < committed[g.Group] {
					behind = fmt.Errorf("node %d has its checkpoint of Raft group %d at %d, below %d", m.Node, g.Group, m.TrustedIndex, committed[g.Group])
				}
			}
		}
		return behind
	})
}

// check requires the committed records on every broker, and nothing else in its log directory.
func (s *site) check() {
	s.awaitRecords()
	s.Verify()
	for _, n := range s.Serving() {
		s.await(fmt.Sprint("a clean log directory on node ", n.ID), n.Broker.NothingLeftOver)
		s.await("the end of the node's notes", func(context.Context) error {
			notes, err := filepath.Glob(filepath.Join(n.DataDir(), "segments", "*.json"))
			if len(notes) > 0 {
				return fmt.Errorf("it has %q", notes)
			}
			return err
		})
	}
}

// awaitRecords reads every node's replica, while the writers wait.
func (s *site) awaitRecords() {
	s.ledger.writing.Lock()
	defer s.ledger.writing.Unlock()

	for _, n := range s.Serving() {
		s.awaitRecordsAt(fmt.Sprint("node ", n.ID), source{n.KafkaAddr(), n.Rack()})
	}
}

func (s *site) awaitRecordsAt(name string, from source) {
	for _, t := range s.topics {
		s.await(fmt.Sprintf("the records of %s at %s", t.Name, name), func(ctx context.Context) error { return s.ledger.isAt(ctx, from, t) })
	}
}

// loaded returns a probe that fails until the node's broker has loaded each of the topics once more.
func loaded(n *harness.Node, topics ...topic) func(context.Context) error {
	before := map[string]int{}
	for _, t := range topics {
		before[t.Name] = n.LoadsOf(t.Name)
	}

	return func(context.Context) error {
		for name, loads := range before {
			if n.LoadsOf(name) == loads {
				return fmt.Errorf("the broker of node %d has not loaded %s", n.ID, name)
			}
		}
		return nil
	}
}

// lose deletes a topic on a node's broker. That starts a refill without the start of a JVM.
func (s *site) lose(n *harness.Node, t topic) {
	must(s.T, harness.DeleteTopic(s.limited(), n.Broker.Addr(), t.Name))
}

// awaitReplica returns when the node's broker has the topic's old records.
func (s *site) awaitReplica(n *harness.Node, t topic) {
	for p := range t.Partitions {
		s.await("the copy of "+t.Name, func(ctx context.Context) error {
			end, err := harness.EndOffset(ctx, n.Broker.Addr(), t.Name, p)
			if err == nil && end < t.End() {
				return fmt.Errorf("partition %d ends at %d", p, end)
			}
			return err
		})
	}
}

func (s *site) await(what string, probe func(context.Context) error) {
	s.T.Helper()
	if err := harness.WaitUntil(s.limited(), 250*time.Millisecond, probe); err != nil {
		s.T.Fatalf("wait for %s: %v", what, err)
	}
}

func (s *site) limited() context.Context {
	ctx, cancel := context.WithTimeout(s.T.Context(), patience)
	s.T.Cleanup(cancel)
	return ctx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
