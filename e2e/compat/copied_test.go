//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// TestCopiedLogs is a differential test with Kafka as the oracle. It writes logs to a plain broker, where every client
// reads them. Then it takes them through each way to a replica, and the clients must get the same from every node.
//
// Environment: COPIED_WAYS and COPIED_CLIENTS are regular expressions on the names of the ways and of the clients.
func TestCopiedLogs(t *testing.T) {
	ways, clients := os.Getenv("COPIED_WAYS"), os.Getenv("COPIED_CLIENTS")
	chosen := regexp.MustCompile(ways)
	if !slices.ContainsFunc(waysToAReplica, func(w wayToAReplica) bool { return chosen.MatchString(w.name) }) {
		t.Fatalf("COPIED_WAYS=%q matches no way", ways)
	}

	c := &copiedCluster{readers: newLogReaders(t, regexp.MustCompile(clients)), copied: map[int]bool{}, firstTime: time.Now().Add(2 * time.Minute)}
	for _, script := range logScripts {
		c.logs = append(c.logs, parseScript(script))
	}
	c.start(t)

	for i, way := range waysToAReplica {
		wanted := chosen.MatchString(way.name)
		if !wanted && i > 0 { // every other way needs the move
			continue
		}
		began := time.Now()
		way.take(c)
		t.Logf("%s took %s", way.name, harness.Ms(time.Since(began)))
		if wanted {
			t.Run(way.name, c.readEveryNode)
		}
	}
	c.checkKnownDifferences(ways+clients == "")
}

// copiedCluster has one Raft group, so that one transfer makes a node the leader of all partitions.
type copiedCluster struct {
	*harness.Cluster
	logs      []*scriptedLog
	readers   []*logReader
	firstTime time.Time    // of the records in each log's first segment
	copied    map[int]bool // the nodes whose brokers do not have the original files
	restored  bool
	left      bool
}

const (
	restoredSuffix = ".restored"
	// byProduce is the node that fills its broker by Produce. The others write segment files.
	byProduce = 3
)

func newLogReaders(t *testing.T, chosen *regexp.Regexp) (readers []*logReader) {
	dir := harness.RunDir(t)
	kafkaGo := &compatClient{name: "kafka-go", version: moduleVersion("github.com/segmentio/kafka-go"), command: []string{filepath.Join(dir, "goclient"), "kafka-go"}}
	for _, cl := range append(setUpClients(t, dir), kafkaGo) {
		if !chosen.MatchString(cl.id()) {
			continue
		}
		r := &logReader{cl: cl, fromKafka: map[readKey]compatEvent{}, allowed: map[knownDifference]int{}}
		t.Cleanup(func() { check(t, r.close()) })
		readers = append(readers, r)
	}
	if readers == nil {
		t.Fatalf("COPIED_CLIENTS=%q matches no client", chosen)
	}
	return readers
}

// start returns when the first node runs in front of the broker that has the logs.
func (c *copiedCluster) start(t *testing.T) {
	// Leadership stays where the test puts it, also while the clients keep the machine busy.
	settings := stores.Directory(t).With("topics.adopt=all", "raft.founders=1", "raft.leader_rebalance_delay=1h",
		"raft.heartbeat_timeout=3s", "raft.election_timeout=3s", "raft.leader_lease_timeout=3s")

	harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1, Spare: 2, Groups: 1, Settings: settings,
		Prepare: func(t *testing.T, n *harness.Node) {
			n.Broker.Settings = []string{"log.cleaner.backoff.ms=500"}
			if n.ID != byProduce {
				n.AllowSegments(t)
			}
		},
		Seed: func(cluster *harness.Cluster) {
			c.Cluster = cluster
			c.askKafka(c.Node(1).Broker)
		}})
}

// askKafka writes the logs to the plain broker, and has every client read them there.
func (c *copiedCluster) askKafka(b *harness.Broker) {
	t, began := c.T, time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	// A log that goes on after the move is also written as a whole, under another name, for the clients to read here.
	var whole []loggedTopic
	for _, l := range c.logs {
		whole = append(whole, loggedTopic{scriptedLog: l, topic: l.name})
		if l.moved < l.end() {
			whole[len(whole)-1].topic += ".whole"
		}
	}
	check(t, atOnce(whole, func(l loggedTopic) error {
		if l.topic != l.name {
			if err := l.generate(ctx, b, l.name, l.moved, c.firstTime); err != nil {
				return err
			}
		}
		if err := l.generate(ctx, b, l.topic, l.end(), c.firstTime); err != nil {
			return err
		}
		return l.checkBounds(ctx, b.Addr())
	}))
	t.Logf("writing %d logs of %d partitions took %s", len(c.logs), len(logCodecs), harness.Ms(time.Since(began)))

	check(t, atOnce(c.readers, func(r *logReader) error {
		if err := r.readInAllModes(t.Context(), b.Addr(), whole, r.learn); err != nil {
			return fmt.Errorf("%s on plain Kafka:\n%w", r.cl.id(), err)
		}
		return nil
	}))
	for _, l := range whole {
		if l.topic != l.name {
			check(t, harness.DeleteTopic(t.Context(), b.Addr(), l.topic))
		}
	}
	t.Logf("%d clients have read them from Kafka after %s", len(c.readers), harness.Ms(time.Since(began)))
}

// atOnce calls f for all items at the same time.
func atOnce[T any](items []T, f func(T) error) error {
	var wg sync.WaitGroup
	errs := make([]error, len(items))
	for i, item := range items {
		wg.Go(func() { errs[i] = f(item) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// topicsAt returns what the clients read from a node or its broker. A restore changes no older topic, so they are
// read again only after leave.
func (c *copiedCluster) topicsAt(n *harness.Node) (topics []loggedTopic) {
	for _, l := range c.logs {
		if c.restored {
			topics = append(topics, loggedTopic{l, l.name + restoredSuffix, l.end()})
		}
		if !c.restored || c.left {
			topics = append(topics, loggedTopic{l, l.name, l.moved * int64(harness.BoolInt(c.copied[n.ID]))})
		}
	}
	return topics
}

func (c *copiedCluster) readEveryNode(t *testing.T) {
	for _, n := range c.Nodes {
		t.Run(fmt.Sprint("node-", n.ID), func(t *testing.T) {
			addr := n.Broker.Addr()
			if !c.left {
				addr = n.KafkaAddr()
				term := c.makeLeader(t, n)
				defer func() {
					if now := c.makeLeader(t, n); now != term {
						t.Errorf("the term went from %d to %d, so other nodes may have served the reads", term, now)
					}
				}()
			}

			// A log with other bounds would end whole reads with an error, and hide what they show about the rest.
			topics := slices.DeleteFunc(c.topicsAt(n), func(l loggedTopic) bool {
				err := l.checkBounds(c.limited(), addr)
				if err != nil {
					t.Error(err)
				}
				return err != nil
			})
			check(t, atOnce(c.readers, func(r *logReader) error {
				if err := r.readInAllModes(t.Context(), addr, topics, r.compare); err != nil {
					return fmt.Errorf("%s:\n%w", r.cl.id(), err)
				}
				return nil
			}))
		})
	}
}

// makeLeader returns the Raft term when the node serves every partition, and all nodes say so.
func (c *copiedCluster) makeLeader(t *testing.T, n *harness.Node) (term uint64) {
	t.Helper()
	harness.WaitFor(t, fmt.Sprint("the leadership of node ", n.ID), harness.HealthyWithin, func(ctx context.Context) error {
		status, err := n.Status(ctx)
		if err != nil {
			return err
		}
		if term = status.Terms()[0]; status.Leaders()[0] != n.ID {
			_, err := n.CLI(ctx, "transfer", "--group", "0", "--to", fmt.Sprint(n.ID))
			return errors.Join(fmt.Errorf("node %d was the leader", status.Leaders()[0]), err)
		}

		for _, l := range c.topicsAt(n) {
			for _, via := range c.Nodes {
				leaders, err := harness.PartitionLeaders(ctx, via, l.topic, int32(len(logCodecs)))
				if err != nil {
					return err
				}
				if len(harness.LedBy(leaders, n.ID)) < len(leaders) {
					return fmt.Errorf("node %d names the leaders %v for %s", via.ID, leaders, l.topic)
				}
			}
			if _, err := harness.EndOffset(ctx, n.KafkaAddr(), l.topic, 0); err != nil {
				return err
			}
		}
		return nil
	})
	return term
}

// checkKnownDifferences requires that the manual lists each one. A complete run must also have seen each.
func (c *copiedCluster) checkKnownDifferences(complete bool) {
	const page = "../docs/applications/differences.md"
	manual, err := os.ReadFile(page)
	check(c.T, err)

	for _, difference := range knownDifferences {
		if !strings.Contains(string(manual), "**"+string(difference)+"**") {
			c.T.Errorf("%s has no entry %q", page, difference)
		}
		var clients []string
		for _, r := range c.readers {
			if r.allowed[difference] > 0 {
				clients = append(clients, r.cl.id())
			}
		}
		c.T.Logf("%q was seen by %q", difference, clients)
		if complete && clients == nil {
			c.T.Errorf("no client saw %q: remove it from the test and from %s", difference, page)
		}
	}
}
