package clientview

import (
	"net"
	"slices"
	"strconv"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/proxy"
)

// In Kafka, a broker that is replaced under its old id stays registered, and is only down for a long time. Clients see a member
// that is being replaced in the same way: it is a replica, but is neither alive nor in sync.

// addNodes adds the nodes that clients may see to the view that is being built, by ascending id.
func (pb *Publisher) addNodes(v *proxy.View, from *topicInputs, nodes []*fsm.CatalogNode, places map[uint32]*fsm.Placement, announced map[int32]*announce.Announcement) {
	slices.SortFunc(nodes, func(a, b *fsm.CatalogNode) int { return int(a.ID) - int(b.ID) })
	for _, n := range nodes {
		serves := n.State == fsm.NodeMember || n.State == fsm.NodeLeaving || n.State == fsm.NodeJoining && pb.leadsAny(n.ID, places, announced)
		if n.Witness || !serves && !n.Returns() {
			continue
		}

		a := announced[n.ID]
		if a != nil && n.ID != pb.cfg.Self && (pb.monitor.Gone(n.ID) || announce.Replaced(a, announced)) {
			a = nil
		}
		alive := serves && (a != nil && !a.Stopping || n.ID == pb.cfg.Self)
		v.Nodes = append(v.Nodes, proxy.Node{ID: n.ID, Rack: n.Rack, Alive: alive, Listeners: endpoints(n.Listeners)})
		from.replicas = append(from.replicas, n.ID)
		if n.State == fsm.NodeMember {
			from.members = append(from.members, n.ID)
		}
		if !serves {
			from.replacing = append(from.replacing, n.ID)
		} else if a != nil && a.Broker.Up {
			from.isr = append(from.isr, n.ID)
		}
	}
	pb.visibility.hideNodes(v.Nodes, announced)
}

// holders returns the replicas that are not being replaced.
func (in *topicInputs) holders() []int32 {
	return slices.DeleteFunc(slices.Clone(in.replicas), func(id int32) bool { return slices.Contains(in.replacing, id) })
}

// placedReplicas is PlacedReplicas with the nodes that are being replaced. They keep their places, but are no voters meanwhile.
func (in *topicInputs) placedReplicas(p *fsm.Placement, report *announce.GroupReport) []int32 {
	replicas := append(announce.PlacedReplicas(p, report, in.holders()), announce.PlacedReplicas(p, nil, in.replacing)...)
	slices.Sort(replicas)
	return replicas
}

// controllerNode returns the catalog's leader. If clients do not see that node it returns another one: every
// node serves admin requests.
func controllerNode(nodes []proxy.Node, leader int32) int32 {
	first := int32(-1)
	for _, n := range nodes {
		if n.Alive && (first < 0 || n.ID == leader) {
			first = n.ID
		}
	}
	return first
}

// leadsAny reports whether a node leads a group. A joining node can, if it was leaving and its removal was cancelled.
func (pb *Publisher) leadsAny(id int32, places map[uint32]*fsm.Placement, announced map[int32]*announce.Announcement) bool {
	return slices.ContainsFunc(pb.node.Groups(), func(g *raftnode.Group) bool {
		leader, _ := pb.groupLeader(g, places[g.ID], announced)
		return leader == id
	})
}

func endpoints(listeners map[string]string) map[string]proxy.Endpoint {
	out := make(map[string]proxy.Endpoint, len(listeners))
	for name, address := range listeners {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			continue
		}
		n, err := strconv.ParseInt(port, 10, 32)
		if err != nil {
			continue
		}
		out[name] = proxy.Endpoint{Host: host, Port: int32(n)}
	}
	return out
}

// preferredFirst rotates a group's replicas so that its preferred leader comes first. Kafka's
// clients and tools take the first replica for the preferred leader.
func preferredFirst(replicas []int32, group int) []int32 {
	if len(replicas) == 0 {
		return replicas
	}
	preferred := group % len(replicas)
	return slices.Concat(replicas[preferred:], replicas[:preferred])
}
