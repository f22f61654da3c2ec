package fsm

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"
)

// CodeBusy is the code of a TakeRebuild while another node rebuilds the topic. No client
// ever sees it.
const CodeBusy = -1001

// TakeRebuild gives a node the rebuild lock of a topic: the right to delete its copy and to
// copy the topic again from other nodes. Only one node at a time has it, so that no rebuild
// deletes the last good copy. The lock lasts until EndRebuild or until the topic is
// deleted. It never expires: if a node fails during a rebuild, it has no copy.
type TakeRebuild struct {
	Topic uint64 `json:"topic"`
	Node  int32  `json:"node"`
}

// EndRebuild releases the rebuild lock of a topic. It changes nothing if another node has
// it.
type EndRebuild struct {
	Topic uint64 `json:"topic"`
	Node  int32  `json:"node"`
}

func (c *Catalog) takeRebuild(a *TakeRebuild) (Result, bool) {
	if t := c.Topics[a.Topic]; t == nil || t.State == TopicDeleting {
		return rejected(kerr.UnknownTopicOrPartition.Code, "no such topic"), false
	}
	if owner, ok := c.Rebuilds[a.Topic]; ok {
		if owner != a.Node {
			return rejected(CodeBusy, "node %d rebuilds this topic", owner), false
		}
		return Result{Topic: a.Topic}, false
	}
	c.Rebuilds = maps.Clone(c.Rebuilds)
	c.Rebuilds[a.Topic] = a.Node
	return Result{Topic: a.Topic}, true
}

func (c *Catalog) endRebuild(a *EndRebuild) bool {
	if owner, ok := c.Rebuilds[a.Topic]; !ok || owner != a.Node {
		return false
	}
	c.dropRebuild(a.Topic)
	return true
}

func (c *Catalog) dropRebuild(topic uint64) {
	if _, ok := c.Rebuilds[topic]; !ok {
		return
	}
	c.Rebuilds = maps.Clone(c.Rebuilds)
	delete(c.Rebuilds, topic)
}
