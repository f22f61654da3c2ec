package admin

import (
	"fmt"
	"slices"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"lockstep/internal/cluster/fitness"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/progress"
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
		about: "Lag is the number of entries by which the node's broker trails the highest applied index of any node. Behind is the age " +
			"and size of committed data not yet on the broker. Raft group 0 also holds the catalog."}
	columns := []column[status.Group]{
		{"Group", "", func(r status.Group) g.Node { return g.Textf("group %d", r.Group) }},
		{"Leader", "", groupLeaderCell},
		{"Term", "num", func(r status.Group) g.Node { return g.Textf("%d", r.Term) }},
	}
	for _, n := range p.Status.Nodes {
		columns = append(columns, column[status.Group]{nodeLabel(n.ID), "wide", func(r status.Group) g.Node { return replicaCell(r, n.ID) }})
	}
	groups, more := atMost(p.Status.Groups, maxPageGroups)
	return table(c, groups, columns, leftOut(more, "more groups"))
}

func groupLeaderCell(group status.Group) g.Node {
	if group.Leader > 0 {
		return calm(nodeLabel(group.Leader)).html()
	}
	return bad("none").html()
}

func replicaCell(group status.Group, node int32) g.Node {
	i := slices.IndexFunc(group.Members, func(m status.Replica) bool { return m.Node == node && m.Role != "" })
	if i < 0 {
		return span("soft", "unreachable")
	}

	m := &group.Members[i]
	onBroker := count(m.Broker)
	behind := ""
	if m.Witness {
		onBroker = unknown
	}
	if m.LagSeconds >= 1 {
		behind = fineSpan(time.Duration(m.LagSeconds*float64(time.Second))) + " behind · " + progress.Bytes(m.LagBytes) + m.TimeLeft()
	}
	const line = "sub num nowrap"
	return g.Group{roleChip(m).html(), span(line, "commit "+count(m.Commit)+" · applied "+count(m.Applied)),
		span(line, "broker "+onBroker+" · lag "+count(m.Lag)), span(line, behind)}
}

func roleChip(m *status.Replica) chip {
	switch {
	case m.Lag > fitness.FarBehind:
		return warn(m.Role + ", far behind")
	case m.Slow:
		return warn(m.Role + ", slow")
	case m.Role == "leader":
		return calm(m.Role)
	case m.Role == "follower":
		return plain(m.Role)
	}
	return warn(m.Role)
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
	type change = raftnode.LeaderChange
	return table(c, p.Status.LeaderChanges, []column[change]{
		{"When", "", func(c change) g.Node {
			clock := h.Time(h.DateTime(c.At.UTC().Format(time.RFC3339Nano)), g.Text(c.At.UTC().Format(time.TimeOnly)))
			return g.Group{h.Class("when"), clock, g.Text(" "), span("soft small", ago(p.Now.Sub(c.At)))}
		}},
		{"Group", "nowrap", func(c change) g.Node { return g.Textf("group %d", c.Group) }},
		{"Leader", "nowrap", leaderChangeCell},
		{"Why", "wide", func(c change) g.Node { return g.Text(c.Why) }},
		{"Term", "num", func(c change) g.Node { return g.Textf("%d", c.Term) }},
		{"Without a leader", "num", func(c change) g.Node { return g.Text(fineSpan(c.Gap)) }},
	})
}

func leaderChangeCell(c raftnode.LeaderChange) g.Node {
	switch c.From {
	case 0:
		return g.Textf("node %d", c.To)
	case c.To:
		return g.Textf("node %d again", c.To)
	}
	return g.Textf("node %d → node %d", c.From, c.To)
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
