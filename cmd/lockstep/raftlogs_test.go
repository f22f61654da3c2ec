package main

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/watch"
)

// These helpers are for clusters with smallLogs, which have one Raft group. Status shows the last announcements, which may be
// from before the last write. A test can wait for them to reach an index, but must take that index from the logs themselves.

const ballastBytes = 100 << 10

// raftLog returns the log of a running node, nil while the node knows no topic.
func (c *inCluster) raftLog(id int32) apply.Log {
	m := c.nodes[id].app.Monitor()
	for _, topic := range m.View().Topics.All() {
		if g := m.GroupOf(topic.ID, 0); g != nil {
			return g.Log()
		}
	}
	return nil
}

// applied returns the highest index that a running node has applied.
func (c *inCluster) applied() (index uint64) {
	c.t.Helper()
	for id, n := range c.nodes {
		if n.app == nil {
			continue
		}
		if log := c.raftLog(id); log != nil {
			index = max(index, log.Applied().Get())
		}
	}

	if index == 0 {
		c.t.Fatal("no running node knows a topic")
	}
	return index
}

// replicaOf returns a node's last announcement about the last Raft group.
func (c *inCluster) replicaOf(id int32) status.Replica {
	groups := c.nodes[id].app.Status().Groups
	for _, r := range groups[len(groups)-1].Members {
		if r.Node == id {
			return r
		}
	}
	return status.Replica{}
}

func (c *inCluster) awaitReplica(id int32, what string, ok func(status.Replica) bool) {
	c.t.Helper()
	for !ok(c.replicaOf(id)) {
		if !watch.Pause(c.ctx, 50*time.Millisecond) {
			c.t.Fatalf("node %d never got %s: %+v", id, what, c.replicaOf(id))
		}
	}
}

// awaitCheckpoint waits until a node would no longer read from its Raft log what was acknowledged so far.
func (c *inCluster) awaitCheckpoint(id int32) {
	c.t.Helper()
	applied := c.applied()
	c.awaitReplica(id, "a checkpoint", func(r status.Replica) bool { return r.Trusted >= applied })
}

func (c *inCluster) produceBallast(cl *kgo.Client, topic string) {
	c.t.Helper()
	if err := cl.ProduceSync(c.ctx, &kgo.Record{Topic: topic, Value: make([]byte, ballastBytes)}).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
}

// fillUntilTrimmed writes to a topic until the Raft logs of some nodes have dropped the first of these records, and so everything
// before it. It returns how many records that took.
func (c *inCluster) fillUntilTrimmed(topic string, nodes ...int32) int64 {
	c.t.Helper()
	cl := c.client(c.kafka(1), kgo.ProducerBatchCompression(kgo.NoCompression()))
	c.produceBallast(cl, topic)
	written, index := int64(1), c.applied()

	for _, id := range nodes {
		for log := c.raftLog(id); log == nil || log.First() <= index; log = c.raftLog(id) {
			c.produceBallast(cl, topic)
			written++
		}
	}
	return written
}
