//go:build e2e

package compat

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"lockstep/e2e/harness"
)

// wayToAReplica makes new replicas of all logs, and returns when they are complete.
type wayToAReplica struct {
	name string
	take func(*copiedCluster)
}

// waysToAReplica follow each other on one cluster. The exchange takes the original files away, and leave ends the cluster.
var waysToAReplica = []wayToAReplica{
	{"move", (*copiedCluster).move},
	{"new-disk-by-segment-files", func(c *copiedCluster) { c.newDisk(c.Node(2)) }},
	{"new-disk-by-produce", func(c *copiedCluster) { c.newDisk(c.Node(byProduce)) }},
	{"rebuild", func(c *copiedCluster) { c.rebuild(c.Node(2)) }},
	{"exchange", func(c *copiedCluster) { c.exchange(c.Node(1)) }},
	{"restore", (*copiedCluster).restore},
	{"leave", (*copiedCluster).leave},
}

// move lets two nodes with empty brokers join the first, and then writes the rest of the scripts.
func (c *copiedCluster) move() {
	t, joining := c.T, c.Spare
	c.Nodes, c.Spare = append(c.Nodes, joining...), nil
	harness.StartBrokers(t, joining[0].Broker, joining[1].Broker)
	for _, n := range joining {
		n.Upstream = n.Broker.Addr()
		check(t, n.WriteConfig(c.Nodes, filepath.Base(c.Dir), 1, harness.EnvOr("E2E_LOG_STORE", "wal")))
		n.StartProxy(t)
		c.untilAccepted(c.Node(1), "members", "add", fmt.Sprint(n.ID), "--address", n.RaftAddr())
	}
	c.WaitHealthy()

	c.makeLeader(t, c.Node(1))
	for _, l := range c.logs {
		w := &logWriter{log: l, topic: l.name, addr: c.Node(1).KafkaAddr(), firstTime: c.firstTime}
		check(t, w.write(c.limited(), l.moved, l.end()))
	}
	for _, n := range joining {
		c.awaitCopies(n, "", 0)
	}
}

func (c *copiedCluster) newDisk(n *harness.Node) {
	loads := n.LoadsOf(loadedLog)
	c.WipeBrokerOf(c.limited(), n)
	c.awaitCopies(n, "", loads)
}

// rebuild gets every topic quarantined, by a record that goes past the node. The node finds it when it starts.
func (c *copiedCluster) rebuild(n *harness.Node) {
	loads := n.LoadsOf(loadedLog)
	n.StopProxy(c.T)
	for _, l := range c.logs {
		// A node makes its broker refuse writes to a topic that has no records.
		check(c.T, setTopicConfigs(c.limited(), n.Broker.Addr(), l.name, "max.message.bytes", "2147483647"))
	}
	for _, l := range c.logs {
		w := &logWriter{log: parseScript(logScript{steps: "."}), topic: l.name, addr: n.Broker.Addr(), firstTime: c.firstTime}
		check(c.T, w.write(c.limited(), 0, 1))
		check(c.T, awaitEnd(c.limited(), n.Broker.Addr(), l.name, l.end()+1))
	}
	n.StartProxy(c.T)
	c.awaitCopies(n, "", loads)
}

func (c *copiedCluster) exchange(n *harness.Node) {
	loads, old := n.LoadsOf(loadedLog), n.Broker
	c.command(n, "exchange", "begin")
	old.Stop(c.T)
	check(c.T, os.RemoveAll(old.DataDir()))

	n.Broker = harness.MakeBroker(c.T, old.Dir, old.NodeID)
	n.Broker.Port, n.Broker.Settings = old.Port, old.Settings
	harness.StartBrokers(c.T, n.Broker)
	c.command(n, "exchange", "finish")
	c.awaitCopies(n, "", loads)
}

// restore gives the topics new names, so that leave finds both restored and copied logs.
func (c *copiedCluster) restore() {
	c.command(c.Node(1), "backup", "now")
	for _, l := range c.logs {
		c.command(c.Node(1), "restore", "--topic", l.name, "--as", l.name+restoredSuffix, "--yes")
	}
	c.restored = true
	for _, n := range c.Nodes {
		c.awaitCopies(n, restoredSuffix, 0)
	}
}

// leave makes each of the brokers run alone.
func (c *copiedCluster) leave() {
	check(c.T, harness.WaitUntil(c.limited(), 500*time.Millisecond, func(ctx context.Context) error {
		_, err := c.Node(1).HandBack(ctx, true)
		return err
	}))
	for _, n := range c.Nodes {
		n.StopProxy(c.T)
	}
	c.left = true

	check(c.T, atOnce(c.Nodes, func(n *harness.Node) error {
		ctx := c.limited()
		if err := n.Broker.Proc.Stop(ctx); err != nil {
			return err
		}
		if _, err := harness.RunTool(ctx, n.Bin, "leave", "--log-dir", n.Broker.DataDir()); err != nil {
			return err
		}
		return n.Broker.Start(ctx)
	}))
	for _, n := range c.Nodes {
		for _, l := range c.topicsAt(n) {
			check(c.T, awaitEnd(c.limited(), n.Broker.Addr(), l.topic, l.end()))
		}
	}
}

// loadedLog is the log by which the test sees whether a node has written segment files.
const loadedLog = "large-gap"

// awaitCopies returns when the node's broker has all logs, with fillers, and has got them in the intended way.
// loadsBefore is how often it had loaded loadedLog from segment files.
func (c *copiedCluster) awaitCopies(n *harness.Node, suffix string, loadsBefore int) {
	t := c.T
	t.Helper()
	for _, l := range c.logs {
		check(t, awaitEnd(t.Context(), n.Broker.Addr(), l.name+suffix, l.end()))
	}
	c.WaitHealthy()

	if loaded := n.LoadsOf(loadedLog+suffix) > loadsBefore; loaded != (n.ID != byProduce) {
		t.Fatalf("node %d has loaded %s from segment files: %t", n.ID, loadedLog+suffix, loaded)
	}
	check(t, checkFillers(n.Broker, suffix, n.ID == byProduce))
	if suffix == "" {
		c.copied[n.ID] = true
	}
}

func (c *copiedCluster) command(n *harness.Node, args ...string) {
	c.T.Helper()
	_, err := n.CLI(c.limited(), args...)
	check(c.T, err)
}

// untilAccepted repeats a command that refuses until the cluster is ready for it.
func (c *copiedCluster) untilAccepted(n *harness.Node, args ...string) {
	c.T.Helper()
	check(c.T, harness.WaitUntil(c.limited(), 500*time.Millisecond, func(ctx context.Context) error {
		_, err := n.CLI(ctx, args...)
		return err
	}))
}

func (c *copiedCluster) limited() context.Context {
	ctx, cancel := context.WithTimeout(c.T.Context(), harness.HealthyWithin)
	c.T.Cleanup(cancel)
	return ctx
}
