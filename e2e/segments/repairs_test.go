//go:build e2e

package segments

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

var (
	plain = retained("plain", highOffset, plainRecords)
	table = compacted("table", plainRecords)
	empty = topic{Name: "empty", Partitions: 2, Start: highOffset}

	// These two have transactions before the move, so their copies are flat.
	journal  = retained("journal", highOffset, transactions)
	balances = compacted("balances", transactions)
	// This one is copied with its markers.
	payments = retained("payments", highOffset, transactions)
)

// bulkOf is a topic whose copy takes a while. No ledger has its records: lockstep verify compares them.
func bulkOf(mebibytes int) topic {
	return topic{Name: "bulk", Partitions: 2, Start: highOffset, Batches: 8 * mebibytes, Records: 64, ValueBytes: 1000}
}

// TestEveryRepairLoadsSegments takes logs of every kind through each way to a new replica, beside
// writers. It logs the times that were foretold, and judges none.
func TestEveryRepairLoadsSegments(t *testing.T) {
	s := &site{topics: []topic{plain, table, empty, journal, balances, payments}}
	bulk := bulkOf(harness.EnvInt(t, "SEGMENTS_MIB", 128))
	all := append(slices.Clone(s.topics), bulk)

	settings := append(stores.Directory(t).Settings, "topics.adopt=all", "raft.founders=1")
	harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1, Spare: 2, Groups: raftGroups, Segments: true, Prepare: prepare,
		Settings: func(*harness.Node) []string { return settings },
		Seed: func(c *harness.Cluster) {
			s.seed(c)
			c.Node(1).Broker.Seed(t, bulk.OldTopic)
			s.transactBeforeTheMove()
			s.doctor()
		}})
	s.startWriters()
	s.repair(func() { s.join(all) })

	s.run("refill", func() { s.repair(func() { s.refill(s.Node(2), all) }) })
	s.run("rebuild", func() { s.repair(func() { s.rebuild(s.Node(1)) }) })
	s.run("new-member", func() { s.repair(func() { s.replace(s.Node(3), all) }) })
	s.run("far-behind", func() { s.repair(func() { s.setBack(s.Node(2)) }) })
	s.run("restore-beside-writers", func() { s.repair(func() { s.restore(bulk) }) })

	s.stopWriters()
	s.expectCleaned(table, balances)
	s.run("restore", func() {
		s.restore(s.topics...)
		s.check()
	})
	s.run("leave", func() { s.leave(s.Node(2)) })
}

const raftGroups = 3

// transactBeforeTheMove leaves the last transaction open, which the takeover aborts.
func (s *site) transactBeforeTheMove() {
	w := s.ledger.writer(s.T, []string{s.Node(1).Broker.Addr()}, "before", []topic{journal, balances})
	for round := range 6 {
		must(s.T, w.transact(s.limited(), round%3 != 1))
	}
	must(s.T, w.begin(s.limited()))
}

func (s *site) configure(n *harness.Node) {
	n.Upstream = n.Broker.Addr()
	must(s.T, n.WriteConfig(s.Nodes, filepath.Base(s.Dir), raftGroups, "wal"))
}

func (s *site) doctor() {
	n := s.Node(1)
	s.configure(n)
	for _, f := range n.Findings(s.limited(), s.T, 0) {
		if strings.Contains(f.What, "cop") || strings.Contains(f.What, "segment") {
			s.T.Logf("doctor: %s", f.What)
		}
	}
}

// join is the move's last step: two machines join the first.
func (s *site) join(topics []topic) {
	joining := s.Spare
	s.Nodes, s.Spare = append(s.Nodes, joining...), nil
	harness.StartBrokers(s.T, joining[0].Broker, joining[1].Broker)

	for _, n := range joining {
		done := loaded(n, topics...)
		s.configure(n)
		n.StartProxy(s.T)
		s.await("the new member's admission", func(ctx context.Context) error {
			_, err := s.Node(1).CLI(ctx, "members", "add", fmt.Sprint(n.ID), "--address", n.RaftAddr())
			return err
		})
		s.watchCopy(n, done)
	}
}

// watchCopy waits for a node's loads, and logs the times left that it foretold meanwhile.
func (s *site) watchCopy(n *harness.Node, done func(context.Context) error) {
	s.await("the admin port", func(ctx context.Context) error {
		_, err := n.Status(ctx)
		return err
	})

	type forecast struct {
		at      time.Time
		seconds float64
	}
	var forecasts []forecast
	began, asked := time.Now(), time.Now()
	s.await("the loads", func(ctx context.Context) error {
		if time.Since(asked) >= time.Second {
			asked = time.Now()
			forecasts = append(forecasts, forecast{asked, harness.Metric(s.T, n, "lockstep_copy_seconds_left")})
		}
		return done(ctx)
	})

	var pairs []string
	for _, f := range forecasts {
		if f.seconds != 0 {
			pairs = append(pairs, fmt.Sprintf("%.1f/%.1f", f.seconds, time.Since(f.at).Seconds()))
		}
	}
	s.T.Logf("node %d took %s; seconds left, foretold/real (-1 is unknown): %v", n.ID, harness.Ms(time.Since(began)), pairs)

	if n.SegmentLoads(s.T) == 0 {
		s.T.Errorf("the metrics of node %d count no load", n.ID)
	}
}

func (s *site) refill(n *harness.Node, topics []topic) {
	done := loaded(n, topics...)
	s.WipeBrokerOf(s.limited(), n)
	s.watchCopy(n, done)
}

// rebuild gets each topic that has writers quarantined, by a record that goes past the node.
func (s *site) rebuild(n *harness.Node) {
	topics := s.topicsWith(plainRecords, transactions)
	done := loaded(n, topics...)

	client, err := kgo.NewClient(harness.ClientOpts([]string{n.Broker.Addr()})...)
	must(s.T, err)
	defer client.Close()
	for _, t := range topics {
		must(s.T, client.ProduceSync(s.limited(), &kgo.Record{Topic: t.Name, Key: []byte("past the node"), Value: []byte("v")}).FirstErr())
	}

	s.watchCopy(n, done)
}

func (s *site) replace(n *harness.Node, topics []topic) {
	done := loaded(n, topics...)
	s.Lose(n)
	must(s.T, s.Replace(s.limited(), n))
	s.watchCopy(n, done)
}

// setBack takes the newer half of the offsets from one partition of each topic that has writers.
func (s *site) setBack(n *harness.Node) {
	topics := s.topicsWith(plainRecords, transactions)
	done := loaded(n, topics...)

	n.Broker.Stop(s.T)
	for _, t := range topics {
		files, err := filepath.Glob(filepath.Join(n.Broker.DataDir(), t.Name+"-0", "0*"))
		must(s.T, err)
		for _, file := range files {
			if filepath.Base(file) > fmt.Sprintf("%020d", highOffset/2) {
				must(s.T, os.Remove(file))
			}
		}
	}
	n.Broker.Restart(s.T)

	s.watchCopy(n, done)
}

// restore deletes topics, and brings them back from the backup.
func (s *site) restore(topics ...topic) {
	via := s.Node(1)
	via.Must(s.T, "backup", "now")

	var done []func(context.Context) error
	for _, n := range s.Nodes {
		done = append(done, loaded(n, topics...))
	}
	for _, t := range topics {
		must(s.T, harness.DeleteTopic(s.limited(), via.KafkaAddr(), t.Name))
	}

	for _, t := range topics {
		began := time.Now()
		plan, err := via.CLI(s.limited(), "restore", "--topic", t.Name, "--yes")
		must(s.T, err)
		s.T.Logf("the restore of %s took %s:\n%s", t.Name, harness.Ms(time.Since(began)), plan)
	}

	for _, probe := range done {
		s.await("the loads", probe)
	}
	s.WaitHealthyWithin(patience)
}

// expectCleaned requires that the log cleaner has had its part in the test.
func (s *site) expectCleaned(topics ...topic) {
	n := s.Node(2)
	for _, t := range topics {
		s.await("the compaction of "+t.Name, func(ctx context.Context) error {
			records, _, err := source{n.KafkaAddr(), n.Rack()}.read(ctx, t.Name, 0, t.Start)
			if err == nil && len(records) == len(s.ledger.of(t, 0)) {
				return errors.New("all records are there")
			}
			return err
		})
	}
}

// leave ends the cluster with an open transaction. The broker then serves and takes records by itself.
func (s *site) leave(n *harness.Node) {
	must(s.T, s.ledger.writer(s.T, s.Bootstrap(), "left-open", s.topicsWith(transactions)).begin(s.limited()))
	s.await("the brokers to be ready to run alone", func(ctx context.Context) error {
		_, err := n.HandBack(ctx, true)
		return err
	})
	for _, node := range s.Nodes {
		must(s.T, node.Proc.Kill9())
	}

	n.Broker.Stop(s.T)
	_, err := harness.RunTool(s.limited(), n.Bin, "leave", "--log-dir", n.Broker.DataDir())
	must(s.T, err)
	n.Broker.Restart(s.T)

	must(s.T, s.ledger.writer(s.T, []string{n.Broker.Addr()}, "after", s.topics).transact(s.limited(), true))
	s.awaitRecordsAt("the broker", source{addr: n.Broker.Addr()})
}
