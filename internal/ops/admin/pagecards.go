package admin

import (
	"fmt"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"lockstep/internal/cluster/status"
)

func (p *page) copiesCard() g.Node {
	c := card{id: "copies", title: "Catch-up", caption: "Copies from other nodes' brokers to a broker that is behind"}
	return table(c, p.Copies, []column[pageCopy]{
		{"To", "", func(c pageCopy) g.Node { return g.Text(nodeLabel(c.Node)) }},
		{"Progress", "wide", pageCopy.bar},
		{"Partition", "wide", func(c pageCopy) g.Node { return g.Group{g.Text(c.Partition), span("sub", c.Reason)} }},
		{"From", "", func(c pageCopy) g.Node { return g.Text(c.From) }},
		{"Offsets left", "num", func(c pageCopy) g.Node { return g.Text(c.Left) }},
		{"Received", "num", func(c pageCopy) g.Node { return g.Text(c.Bytes) }},
	})
}

func (c pageCopy) bar() g.Node {
	what := c.Partition
	if c.Whole {
		what = nodeLabel(c.Node)
	}
	return g.Group{h.Progress(h.Max("100"), h.Value(c.Percent), h.Aria("label", what+": copied"), g.Text(c.Percent+" %")), span("sub num", c.Note)}
}

func (p *page) groupsCard() g.Node {
	c := card{id: "groups", title: "Raft groups", caption: "Raft groups: leader, term, and the role and lag of each node", empty: "None runs yet.",
		about: "Lag is the number of entries by which the node's broker trails the highest commit index of any node. Behind is the age " +
			"and size of committed data not yet on the broker. Raft group 0 also holds the catalog."}
	columns := []column[pageGroup]{
		{"Group", "", func(r pageGroup) g.Node { return g.Textf("group %d", r.ID) }},
		{"Leader", "", func(r pageGroup) g.Node { return r.Leader.html() }},
		{"Term", "num", func(r pageGroup) g.Node { return g.Textf("%d", r.Term) }},
	}
	for i, n := range p.Status.Nodes {
		columns = append(columns, column[pageGroup]{nodeLabel(n.ID), "wide", func(r pageGroup) g.Node { return r.Members[i].html() }})
	}
	return table(c, p.Groups, columns, leftOut(p.MoreGroups, "more groups"))
}

func (m pageMember) html() g.Node {
	if m.Role == "" {
		return span("soft", "unreachable")
	}
	const line = "sub num nowrap"
	return g.Group{m.Chip.html(), span(line, "commit "+m.Commit+" · applied "+m.Applied), span(line, "broker "+m.Broker+" · lag "+m.Lag), span(line, m.Behind)}
}

func (p *page) sharesCard() g.Node {
	shares := p.Status.ShareGroups
	c := card{id: "shares", title: "Share groups", caption: "Share groups: members, lag and locked records",
		about: fmt.Sprintf("%d of %d, by name. Lag counts the offsets that are not acknowledged yet.", len(shares.Groups), shares.Total)}
	return table(c, shares.Groups, []column[status.ShareGroup]{
		{"Share group", "", func(s status.ShareGroup) g.Node { return g.Text(shownName(s.Name)) }},
		{"Members", "num", func(s status.ShareGroup) g.Node { return g.Textf("%d", s.Members) }},
		{"Lag", "num", func(s status.ShareGroup) g.Node { return g.Textf("%d", s.Lag) }},
		{"Locked", "num", func(s status.ShareGroup) g.Node { return g.Textf("%d", s.Locks) }},
	})
}

func (p *page) changesCard() g.Node {
	c := card{id: "changes", title: "Last leader changes", caption: "Last leader changes and their causes", empty: "None yet.",
		about: fmt.Sprintf("As seen by node %d since it started, newest first. Each node's log has its own.", p.Status.NodeID)}
	return table(c, p.Changes, []column[pageChange]{
		{"When", "", func(c pageChange) g.Node {
			return g.Group{h.Class("when"), h.Time(h.DateTime(c.At), g.Text(c.Clock)), g.Text(" "), span("soft small", c.Ago)}
		}},
		{"Group", "nowrap", func(c pageChange) g.Node { return g.Textf("group %d", c.Group) }},
		{"Leader", "nowrap", func(c pageChange) g.Node { return g.Text(c.Move) }},
		{"Why", "wide", func(c pageChange) g.Node { return g.Text(c.Why) }},
		{"Term", "num", func(c pageChange) g.Node { return g.Textf("%d", c.Term) }},
		{"Without a leader", "num", func(c pageChange) g.Node { return g.Text(c.Gap) }},
	})
}

func (p *page) offlineCard() g.Node {
	c := card{id: "offline", title: "Replicas in need of repair",
		caption: "Partitions that a node's broker cannot serve now, except copies in progress, and topics that are being rebuilt"}
	return table(c, p.Offline, []column[pageOffline]{
		{"Partition", "", func(t pageOffline) g.Node { return g.Text(t.Name) }},
		{"Node", "nowrap", func(t pageOffline) g.Node { return g.Text(nodeLabel(t.Node)) }},
		{"State", "", func(t pageOffline) g.Node { return t.State.html() }},
		{"Since", "num nowrap", func(t pageOffline) g.Node { return g.Text(t.Since) }},
		{"Why", "wide", func(t pageOffline) g.Node { return g.Text(t.Why) }},
	}, leftOut(p.MoreOffline, "more"))
}
