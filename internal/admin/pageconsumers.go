package admin

import (
	"cmp"

	g "maragu.dev/gomponents"

	"lockstep/internal/admin/inventory"
)

var consumerListing = listing[inventory.Group]{
	id: "consumers", title: "Consumer groups", empty: "This node knows of none.",
	about: "Includes share and streams groups. Lag is in offsets, summed over the partitions in which the group has an offset.",
	name:  func(c inventory.Group) string { return c.Name },
	columns: []column[inventory.Group]{
		{"Group", "", func(c inventory.Group) g.Node { return link(pageURL("group", c.Name), shownName(c.Name)) }},
		{"State", "", consumerStateCell},
		{"Members", "num", func(c inventory.Group) g.Node { return known(c.MemberCount, count) }},
		{"Lag", "num", lagCell},
		{"Partitions", "num", func(c inventory.Group) g.Node { return known(c.OffsetCount, count) }},
		{"Type", "", func(c inventory.Group) g.Node { return g.Text(c.Type) }},
	},
	weights: map[string]func(inventory.Group) float64{
		"Members": func(c inventory.Group) float64 { return weight(c.MemberCount) },
		"Lag":     func(c inventory.Group) float64 { return weight(c.Lag) },
	},
}

var memberListing = listing[inventory.Member]{
	id: "members", title: "Members",
	columns: []column[inventory.Member]{
		{"Member", "", func(m inventory.Member) g.Node {
			return g.Group{span("mono small", shownName(m.ID)), g.If(m.InstanceID != "", span("sub", "instance "+shownName(m.InstanceID)))}
		}},
		{"Client", "wide", func(m inventory.Member) g.Node { return g.Text(shownName(m.ClientID)) }},
		{"Host", "double", func(m inventory.Member) g.Node { return span("mono", shownName(m.Host)) }},
		{"Partitions", "num", func(m inventory.Member) g.Node { return known(m.PartitionCount, count) }},
	},
}

func offsetListing(members []inventory.Member) listing[inventory.GroupPartition] {
	type row = inventory.GroupPartition

	return listing[row]{
		id: "offsets", title: "Offsets", empty: "None is known.",
		columns: []column[row]{
			{"Partition", "", func(p row) g.Node {
				return link(pageURL("topic", p.Topic), partitionName(shownName(p.Topic), p.Partition))
			}},
			{"Offset", "num", func(p row) g.Node { return known(p.Offset, count) }},
			{"End offset", "num", func(p row) g.Node { return known(p.EndOffset, count) }},
			{"Lag", "num", partitionLagCell},
			{"Assigned to", "wide", func(p row) g.Node { return assigneeCell(p.Members, members) }},
		},
		weights: map[string]func(row) float64{"Lag": func(p row) float64 { return weight(p.Lag) }},
	}
}

func (p *page) consumersView() g.Node {
	if !p.Query.Has("group") {
		return consumerListing.show(p.Query, p.Lists.Groups().Groups)
	}

	name := p.Query.Get("group")
	c, err := p.Lists.Group(name)
	if err != nil {
		return notListed(name, err)
	}

	return g.Group{
		subject("Group", name),
		tiles(
			tile{name: "State", value: consumerStateCell(c.Group)},
			tile{name: "Members", value: known(c.MemberCount, count)},
			tile{name: "Lag", value: lagCell(c.Group)},
			tile{name: "Type", value: g.Text(c.Type)},
			tile{name: "Coordinator", value: known(c.Coordinator, nodeLabel)}),
		offsetListing(c.Members).show(p.Query, c.Partitions),
		memberListing.show(p.Query, c.Members),
	}
}

func lagCell(c inventory.Group) g.Node {
	if c.OffsetCount != nil && *c.OffsetCount == 0 {
		return span("soft", "no offsets")
	}
	return known(c.Lag, count)
}

// partitionLagCell shows an offset beyond the log end as no lag, which is how the group's sum counts it.
func partitionLagCell(p inventory.GroupPartition) g.Node {
	if p.Lag != nil && *p.Lag < 0 {
		return g.Group{g.Text("0"), span("sub", "the offset is "+count(-*p.Lag)+" beyond the end")}
	}
	return known(p.Lag, count)
}

func consumerStateCell(c inventory.Group) g.Node {
	switch c.State {
	case "Stable":
		return good(c.State).html()
	case "Empty", inventory.StateUnknown:
		return plain(c.State).html()
	}
	return warn(c.State).html()
}

func assigneeCell(assigned []int, members []inventory.Member) g.Node {
	switch len(assigned) {
	case 0:
		return span("soft", "no known member")
	case 1:
		m := members[assigned[0]]
		return span("mono", shownName(cmp.Or(m.InstanceID, m.ID)))
	}
	return g.Text(plural(len(assigned), "member"))
}
