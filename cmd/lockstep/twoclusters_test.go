package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lockstep/proxy"
)

// startEmpty starts a stopped node and its broker on new disks.
func (c founderCluster) startEmpty(id int32, disks string) {
	c.t.Helper()
	dir := c.nodes[id].cfg.DataDir
	c.nodes[id].stopBroker()
	if err := os.Rename(dir, dir+"-before-"+disks); err != nil {
		c.t.Fatal(err)
	}

	c.startBroker(id, dir+"-broker-"+disks)
	c.start(id)
}

// startThree starts the nodes, and the brokers of nodes 2 and 3. That of node 1 runs already.
func (c founderCluster) startThree() {
	for id := int32(1); id <= 3; id++ {
		if id > 1 {
			c.startBroker(id, c.nodes[id].cfg.DataDir+"-broker")
		}
		c.start(id)
	}
}

// twoClusters lets nodes 2 and 3, whose hand-written files allow it, start a second cluster while node 1 is away. Then node 1 returns.
func twoClusters(t *testing.T) founderCluster {
	c := newFounderCluster(t, 3, []string{"raft.bootstrap_quorum=majority"})
	c.startThree()
	c.awaitOutput(1, statusCommand, nil, 0, "3/3 nodes")
	c.createTopic(1, "orders", 1)
	c.produce(c.client(c.kafka(1)), "orders", "older", 1, 20)
	c.read(c.nodes[1].cfg.Broker.BootstrapServer, "orders", 0, 20)

	for id := int32(1); id <= 3; id++ {
		c.stop(id)
	}
	c.startEmpty(2, "second")
	c.startEmpty(3, "second")
	c.shown(2, "a catalog", func(v *proxy.View) bool { return v.CatalogReady })
	c.awaitOutput(2, statusCommand, nil, 1, "2/3 nodes")
	c.createTopic(2, "orders", 1)
	c.produce(c.client(c.kafka(2)), "orders", "younger", 1, 2)

	c.start(1)
	return c
}

const (
	olderRecords   = `that of node 1 has topic orders \(20 offsets\)`
	youngerRecords = `that of node [23] has topic orders \(2 offsets\)`
)

func TestTwoClustersMeet(t *testing.T) {
	c := twoClusters(t)
	for id := int32(1); id <= 3; id++ {
		c.awaitOutput(id, statusCommand, nil, 1, "records: AT RISK: there are two clusters", olderRecords, youngerRecords, "in another cluster")
	}

	// The runbook of a lost machine begins with stopping it.
	c.stop(1)
	c.stop(2)
	c.start(2)
	add := []string{"add", "1", "--address", c.nodes[1].cfg.Raft.Peers[0].Address}
	set := []string{"set", "--remove", c.nodes[1].cfg.Raft.Peers[1].String(), c.nodes[1].cfg.Raft.Peers[2].String()}
	for _, args := range [][]string{{"replace", "1"}, {"remove", "1"}, add, set} {
		c.awaitOutput(2, membersCommand, args, 1, "nothing was changed", olderRecords, "--discard")
	}

	// The operator keeps the younger cluster.
	var warned strings.Builder
	members := membersCommand()
	members.SetErr(&warned)
	c.awaitOutput(2, statusCommand, nil, 1, "the cluster of node 2 has a majority")
	if out, _, err := runCommand(members, slices.Concat(add, []string{"--discard", "--admin", c.nodes[2].cfg.Admin.Listen})...); err != nil ||
		!regexp.MustCompile("the records of node 1 are discarded.*"+olderRecords).MatchString(warned.String()) {
		t.Fatalf("%v\n%s%s", err, out, &warned)
	}
	c.startEmpty(1, "third")
	for id := int32(1); id <= 3; id++ {
		c.awaitOutput(id, statusCommand, nil, 0, "3/3 nodes")
	}
}

func TestOlderClusterGetsItsDisksBack(t *testing.T) {
	c := twoClusters(t)
	c.awaitOutput(1, statusCommand, nil, 1, "there are two clusters")

	for id := int32(2); id <= 3; id++ {
		dir := c.nodes[id].cfg.DataDir
		c.stop(id)
		c.nodes[id].stopBroker()
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(dir+"-before-second", dir); err != nil {
			t.Fatal(err)
		}
		c.startBroker(id, dir+"-broker")
		c.start(id)
	}

	c.awaitOutput(1, statusCommand, nil, 0, "3/3 nodes")
	if got := c.read(c.kafka(2), "orders", 0, 20); got[19] != "older-0-19" {
		t.Errorf("a consumer gets %q", got)
	}
}

// The younger cluster does not list node 3, which calls it, and is then switched off for good.
func TestUnlistedMemberIsDiscarded(t *testing.T) {
	c := newFounderCluster(t, 3, nil)
	c.startThree()
	c.awaitOutput(3, statusCommand, nil, 0, "3/3 nodes")
	c.createTopic(3, "orders", 1)

	for id := int32(1); id <= 3; id++ {
		c.stop(id)
	}
	c.nodes[1].cfg.Raft.Peers = c.nodes[1].cfg.Raft.Peers[:1]
	c.startEmpty(1, "second")
	c.founds()

	c.start(3)
	c.awaitOutput(1, statusCommand, nil, 1, "there are two clusters", "that of node 3 has topic orders")
	c.awaitOutput(3, membersCommand, []string{"replace", "1"}, 1, "nothing was changed", "--discard")

	c.stop(3)
	c.mustRun(1, "members", "remove", "3", "--discard")
	c.awaitOutput(1, statusCommand, nil, 0, "healthy")
}
