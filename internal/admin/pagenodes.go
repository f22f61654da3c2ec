package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"lockstep/internal/broker"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/progress"
)

func (p *page) nodesCard() g.Node {
	c := card{id: "nodes", title: "Nodes", caption: "Nodes and their brokers", empty: "None is known yet."}

	nodes := slices.Clone(p.Status.Nodes)
	for i := range nodes {
		if p.isSilent(nodes[i].ID) && !nodes[i].Witness {
			nodes[i].Broker = status.Broker{State: "unknown"} // its last report may no longer be true
		}
	}

	return table(c, nodes, []column[status.Node]{
		{"Node", "", p.nodeCell},
		{"State", "", p.stateCell},
		{"Broker", "", brokerCell},
		{"Kafka address", "", p.kafkaCell},
		{"Version", "", func(n status.Node) g.Node { return g.Text(cmp.Or(n.Version, unknown)) }},
		{"Disk free", "num", diskCell},
		{"Behind", "", p.behindCell},
	})
}

// peersCard has what concerns only the nodes among themselves.
func (p *page) peersCard() g.Node {
	c := card{id: "peers", title: "Nodes", caption: "Nodes, their addresses and their Raft logs"}

	return table(c, p.Status.Nodes, []column[status.Node]{
		{"Node", "", p.nodeCell},
		{"Addresses", "wide", addressCell},
		{"Broker", "wide", func(n status.Node) g.Node { return span("sub", cmp.Or(n.Broker.Kind, n.Broker.State)) }},
		{"Incarnation", "", func(n status.Node) g.Node { return span("mono", fmt.Sprintf("%.8s", cmp.Or(n.Incarnation, unknown))) }},
		{"Leads", "", p.leadsCell},
		{"Raft log on disk", "num double", logCell},
	})
}

func (p *page) nodeCell(n status.Node) g.Node {
	name := g.Text(nodeLabel(n.ID))
	if address := p.pageOf(&n); address != "" {
		name = h.A(h.ID(fmt.Sprint("admin-", n.ID)), h.Href(address), name)
	}
	return g.Group{name, g.If(n.Rack != "", span("soft small", " rack "+n.Rack))}
}

// pageOf returns the URL of a node's own status page, or "" if it is not known.
func (p *page) pageOf(n *status.Node) string {
	// An address that several nodes have, as on loopback, leads to one of them only.
	shared := slices.ContainsFunc(p.Status.Nodes, func(other status.Node) bool { return other.ID != n.ID && other.Admin == n.Admin })
	if n.Admin == "" || shared {
		return ""
	}

	// RegisteredURL only yields HTTP and HTTPS, so an address cannot inject a javascript: link.
	return RegisteredURL(n.Admin) + "/"
}

// otherPages leads the reader to the other nodes when this one stops responding.
func (p *page) otherPages() g.Node {
	var others g.Group
	for i := range p.Status.Nodes {
		if n := &p.Status.Nodes[i]; n.ID != p.Status.NodeID {
			name := nodeLabel(n.ID)
			address := p.pageOf(n)
			others = append(others, h.Li(g.If(address != "", link(address, name)), g.If(address == "", g.Text(name))))
		}
	}

	return g.If(len(others) > 0, g.Group{h.P(g.Text("To see the state of the cluster, open the status page of another node:")), h.Ul(others)})
}

func (p *page) kafkaCell(n status.Node) g.Node {
	cell := g.Map(KafkaAddresses(&n), func(addr string) g.Node { return g.Group{span("mono", addr), h.Br()} })
	for _, a := range p.Status.Floating {
		if a.Node == n.ID || slices.Contains(a.HeldBy, n.ID) {
			cell = append(cell, span("sub", a.String()))
		}
	}
	return cell
}

func (p *page) stateCell(n status.Node) g.Node {
	state := warn(p.Status.StateOf(&n))
	switch {
	case n.State == status.NodeDown:
		state = bad(state.Text)
	case state.Text == string(status.NodeUp) && n.Problem == "":
		state = good(state.Text)
	}
	return g.Group{state.html(), span("sub", n.Problem)}
}

func brokerCell(n status.Node) g.Node {
	state := plain(cmp.Or(n.Broker.State, "unknown"))
	switch n.Broker.State {
	case "up":
		state = good("up")
	case "down":
		state = bad("down")
	}
	return g.Group{state.html(), span("sub", brokerNote(n.Broker))}
}

// brokerNote says what is unusual about a broker.
func brokerNote(b status.Broker) string {
	var notes []string
	if b.Error != "" {
		notes = append(notes, b.Error)
	}
	if b.Profile != nil && b.Profile.AppendMode != broker.Pipelined {
		notes = append(notes, "append mode "+string(b.Profile.AppendMode))
	}
	if b.Profile != nil && b.Profile.Transactions.Reason != "" {
		notes = append(notes, "no transactions, because "+b.Profile.Transactions.Reason)
	}
	return strings.Join(notes, ", ")
}

func diskCell(n status.Node) g.Node {
	free := g.Text(n.DiskFree())
	switch {
	case n.DiskFree() == "":
		return g.Text(unknown)
	case n.Disk.Low:
		free = bad(n.DiskFree()).html()
	case n.Disk.Soon():
		free = warn(n.DiskFree()).html()
	}
	return g.Group{free, g.If(n.Disk.BrokerUnknown, span("sub", "in data_dir"))}
}

func (p *page) behindCell(n status.Node) g.Node {
	otherwise := unknown
	if counted := p.Status.Safety; n.Broker.State == "up" && n.Problem == "" && counted.Tolerates >= 0 && counted.IncompleteReason(n.ID) == "" {
		otherwise = "no"
	}
	return g.Text(cmp.Or(p.Status.Behind(&n), otherwise))
}

func addressCell(n status.Node) g.Node {
	return g.Group{h.Class("mono"), g.Text("raft " + n.Raft), g.If(n.Admin != "", g.Group{h.Br(), g.Text("admin " + n.Admin)})}
}

func (p *page) leadsCell(n status.Node) g.Node {
	var led []uint32
	for _, group := range p.Status.Groups {
		if group.Leader == n.ID {
			led = append(led, group.Group)
		}
	}
	return g.Text(namedIDs("group", led))
}

func logCell(n status.Node) g.Node {
	if n.Recovery == nil {
		return g.Text(unknown)
	}

	log := n.Recovery.Log
	return g.Group{g.Text(progress.Bytes(log.Disk)), span("sub", progress.Bytes(log.Retained)+" of "+progress.Bytes(log.Limit)+" retained")}
}
