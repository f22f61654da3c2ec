package clientview

import (
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/proxy"
)

// visibility hides a node from Metadata while its broker is down, as Kafka does with a dead broker. Short outages and short
// recoveries are ignored, to avoid flapping.
type visibility struct {
	hideAfter time.Duration // a broker may be down for this long
	nodes     map[int32]*brokerVisibility
}

type brokerVisibility struct {
	up     bool
	since  time.Time // of the last change of up
	wasUp  bool      // the broker has been seen up at least once
	hidden bool
}

// update takes the state of a node's broker. It returns whether clients see the node.
func (v *visibility) update(id int32, up bool, now time.Time) bool {
	n := v.nodes[id]
	if n == nil {
		n = &brokerVisibility{up: up, since: now}
		v.nodes[id] = n
	}
	if n.up != up {
		n.up = up
		n.since = now
	}
	switch {
	case !n.wasUp: // a broker that was never up gets no grace period
		n.hidden = !up
	case up && now.Sub(n.since) >= fitness.HealthyFor:
		n.hidden = false
	case !up && now.Sub(n.since) >= v.hideAfter:
		n.hidden = true
	}
	n.wasUp = n.wasUp || up
	return !n.hidden
}

// hideNodes marks the nodes that clients are not to see as not alive. If no broker is up, all
// live nodes stay visible: a client without any address could not come back.
func (v *visibility) hideNodes(nodes []proxy.Node, announced map[int32]*announce.Announcement) {
	now := time.Now()
	hidden := make(map[int32]bool)
	alive := 0
	for _, n := range nodes {
		a := announced[n.ID]
		if a == nil {
			delete(v.nodes, n.ID)
		} else {
			hidden[n.ID] = !v.update(n.ID, a.Broker.Up, now) || a.Broker.MissingAuthorizer || a.MissingAddress()
		}
		if n.Alive && !hidden[n.ID] {
			alive++
		}
	}
	for i := range nodes {
		if alive > 0 && hidden[nodes[i].ID] {
			nodes[i].Alive = false
		}
	}
}
