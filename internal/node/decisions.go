package node

import (
	"time"

	"lockstep/fsm"
)

// decidingNode implements decisions.Node.
type decidingNode struct{ keptNode }

func (d decidingNode) ReadGroups(f func(*fsm.Group)) {
	for _, g := range d.n.raft.Groups() {
		if !d.n.parts.Monitor.Away(g) {
			g.Read(f)
		}
	}
}

func (d decidingNode) BrokerTopic(topic uint64) (uuid [16]byte, exists bool) {
	binding, exists := d.n.replicas.topics.Binding(topic)
	return binding.UUID, exists
}

func (d decidingNode) BrokerUp() (since time.Time, up bool) {
	health := d.n.broker.health.State()
	return health.Since, health.Up
}
