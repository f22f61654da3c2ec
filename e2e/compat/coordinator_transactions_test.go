//go:build e2e

package compat

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// changingCluster has a topic, and moves its coordinator only when the test does. The brokers play no part.
func changingCluster(t *testing.T, topic string) *harness.Cluster {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true,
		Settings: func(*harness.Node) []string { return []string{"raft.leader_rebalance_delay=1h"} }})
	c.CreateTopic(c.Node(1), topic, 2)
	return c
}

// catalogLeader returns the catalog's leader, once all running nodes agree on one that fits.
func catalogLeader(c *harness.Cluster, fits func(id int) bool) (id int) {
	harness.WaitFor(c.T, "a coordinator", harness.HealthyWithin, func(ctx context.Context) error {
		leaders, err := c.Leaders(ctx)
		if id = leaders[0]; err == nil && (id < 1 || !fits(id)) {
			err = fmt.Errorf("node %d leads the catalog", id)
		}
		return err
	})
	return id
}

func commitsIn(lines []string) (n int) {
	for _, e := range parseEvents(lines) {
		if e.Event == "committed" {
			n++
		}
	}
	return n
}

// TestLibrdkafkaWithoutItsCoordinator: librdkafka waits for a consumer group's coordinator that has left
// Metadata, until something else happens. Here nothing else does: the node is away until all have gone on.
func TestLibrdkafkaWithoutItsCoordinator(t *testing.T) {
	const topic = "offsets"
	clients, err := pythonClients(t.Context(), t, "")
	if err != nil {
		t.Fatal(err)
	}
	c := changingCluster(t, topic)
	var producers []*clientProcess
	for n := range 6 {
		name := "p" + strconv.Itoa(n)
		p, err := clients[0].start("transact-on", "bootstrap="+strings.Join(c.Bootstrap(), ","), "topic="+topic, "id="+name, "prefix="+name)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = p.proc.Kill9() }) // it has ended unless the test failed
		producers = append(producers, p)
	}
	allGoOn := func(when string) {
		for n, p := range producers {
			want := commitsIn(p.stdout.Snapshot()) + 2
			if err := p.waitFor(t.Context(), time.Minute, when, func(all []string) bool { return commitsIn(all) >= want }); err != nil {
				t.Fatalf("producer %d: %v", n, err)
			}
		}
	}
	for _, killed := range []bool{false, true} {
		allGoOn("commits with three nodes")
		n := c.Node(catalogLeader(c, func(int) bool { return true }))
		if !killed {
			n.StopProxy(t)
		} else if err := n.Proc.Kill9(); err != nil {
			t.Fatal(err)
		}
		allGoOn(fmt.Sprintf("commits without node %d (killed: %t)", n.ID, killed))
		n.StartProxy(t)
		c.WaitHealthy()
	}
	commits := 0
	for _, p := range producers {
		if err := p.stop(t.Context()); err != nil {
			t.Error(err)
		}
		commits += commitsIn(p.stdout.Snapshot())
	}
	if l, err := settledLog(t.Context(), c, topic, 2); err != nil || len(l.records) != 2*commits {
		t.Errorf("%d records after %d commits of two: %v", len(l.records), commits, err)
	}
}

// TestKafkaJSAfterAHandOver: KafkaJS keeps one connection to each node, and repeats no EndTxn.
func TestKafkaJSAfterAHandOver(t *testing.T) {
	const topic, before, handOvers = "handed", 15, 4
	clients, err := nodeClients(t.Context(), t, "")
	if err != nil {
		t.Fatal(err)
	}
	c, s := changingCluster(t, topic), &session{cl: clients[0]}
	t.Cleanup(func() { _ = s.close() }) // the process ends either way
	do := func(feature string, n int) {
		if _, err := s.do(t.Context(), featureTime, feature, "bootstrap="+strings.Join(c.Bootstrap(), ","), "topic="+topic, "id="+topic, "prefix=r"+strconv.Itoa(n)); err != nil {
			t.Fatalf("%s of transaction %d: %v", feature, n, err)
		}
	}
	for round := range handOvers {
		for n := range before { // it asks a node at random for the coordinator, and so connects to all
			do("begin", round*100+n)
			do("commit", round*100+n)
		}
		do("begin", round*100+before)
		next := catalogLeader(c, func(int) bool { return true })%3 + 1
		if _, err := c.Node(next).CLI(t.Context(), "transfer", "--group", "0", "--to", strconv.Itoa(next)); err != nil {
			t.Fatal(err)
		}
		catalogLeader(c, func(id int) bool { return id == next })
		c.WaitHealthy()
		do("commit", round*100+before)
	}
	if l, err := settledLog(t.Context(), c, topic, 2); err != nil || len(l.records) != 2*handOvers*(before+1) {
		t.Errorf("%d records after %d commits of two: %v", len(l.records), handOvers*(before+1), err)
	}
}
