package node

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/safety"
	"lockstep/proxy"
)

// keptNode implements standalone.Node.
type keptNode struct{ n *Node }

func (k keptNode) ReadCatalog(f func(*fsm.Group)) { k.n.raft.Catalog().Read(f) }

func (k keptNode) ReadGroups(f func(*fsm.Group)) {
	for _, g := range k.n.raft.Groups() {
		g.Read(f)
	}
}

func (k keptNode) CatalogCurrent(ctx context.Context) error {
	return k.n.parts.Requests.CatalogCurrent(ctx)
}

func (k keptNode) SharePositions(group string) []proxy.SharePosition {
	return k.n.parts.SharePartitions.LocalPositions(group)
}

func (k keptNode) Cluster() standalone.Cluster {
	n := k.n
	published, _ := n.parts.Publisher.Published()
	c := standalone.Cluster{ID: n.cfg.Cluster.ID, Node: n.cfg.Node.ID, Term: published.HighestTerm()}
	c.Incomplete = safety.Count(safety.Observe(n.raft, n.parts.Monitor.Announcements(), true)).IncompleteReason(c.Node)
	for _, g := range n.raft.Groups() {
		if n.parts.Monitor.Away(g) {
			c.Incomplete = "does not have all partitions, because the topics have fewer replicas than the cluster has nodes"
		}
	}
	return c
}

func (k keptNode) Defaults() map[string]string { return k.n.topics.State().Merged }

func (k keptNode) Replica(topic uint64, config map[string]string) (standalone.Replica, bool) {
	uuid, own, exists := k.n.replicas.topics.OwnSettings(topic, config)
	return standalone.Replica{UUID: uuid, Config: own}, exists
}

func (k keptNode) ChangedReplicas(seen *changes.Cursor) ([]uint64, bool) {
	return k.n.replicas.topics.ChangedSettings(seen)
}

func (k keptNode) Served(tp fsm.TP) (end int64, serves bool) { return k.n.applier.Served(tp) }

func (k keptNode) TopicsVersion() uint64 {
	return k.n.raft.Catalog().CatalogChanged().Get() + k.n.applier.Changes().Get()
}

// BrokerRun excludes a broker that differs from Kafka. It gets its offsets only from lockstep leave and lockstep backup prepare.
func (k keptNode) BrokerRun() (since time.Time, writable bool) {
	health := k.n.broker.health.State()
	if !health.Up || k.n.stage.State().Stage == leaving.Left {
		return health.Since, false
	}
	return health.Since, k.n.broker.profile.Get().AppendMode == broker.Pipelined
}

func (k keptNode) MayRollBack() bool { return k.n.ports.writes.IsAwaited() }
