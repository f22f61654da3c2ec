package admin

import (
	"fmt"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"lockstep/internal/admin/inventory"
	"lockstep/internal/sys/progress"
)

var topicListing = listing[inventory.Topic]{
	id: "topics", title: "Topics", empty: "This node knows of none.",
	about: "Size is for one replica. Complete replicas are counted for the partition that is missing the most replicas.",
	name:  func(t inventory.Topic) string { return t.Name },
	columns: []column[inventory.Topic]{
		{"Topic", "", func(t inventory.Topic) g.Node { return link(pageURL("topic", t.Name), shownName(t.Name)) }},
		{"Partitions", "num", func(t inventory.Topic) g.Node { return g.Text(count(t.PartitionCount)) }},
		{"Size", "num", func(t inventory.Topic) g.Node { return known(t.SizeBytes, progress.Bytes) }},
		{"Records/s", "num", func(t inventory.Topic) g.Node { return known(t.RecordsPerSecond, rate) }},
		{"Raft groups", "", func(t inventory.Topic) g.Node { return g.Text(namedIDs("group", t.RaftGroups)) }},
		{"Leaders", "", leadersCell},
		{"Complete", "", func(t inventory.Topic) g.Node { return completeCell(t.CompleteCount, t.ReplicaCount) }},
	},
	weights: map[string]func(inventory.Topic) float64{
		"Partitions": func(t inventory.Topic) float64 { return float64(t.PartitionCount) },
		"Size":       func(t inventory.Topic) float64 { return weight(t.SizeBytes) },
		"Records/s":  func(t inventory.Topic) float64 { return weight(t.RecordsPerSecond) },
		"Complete":   func(t inventory.Topic) float64 { return float64(t.ReplicaCount - t.CompleteCount) },
	},
}

var partitionListing = listing[inventory.Partition]{
	id: "partitions", title: "Partitions",
	columns: []column[inventory.Partition]{
		{"Partition", "", func(p inventory.Partition) g.Node { return g.Textf("%d", p.Partition) }},
		{"Start offset", "num", func(p inventory.Partition) g.Node { return known(p.StartOffset, count) }},
		{"End offset", "num", func(p inventory.Partition) g.Node { return known(p.EndOffset, count) }},
		{"Size", "num", func(p inventory.Partition) g.Node { return known(p.SizeBytes, progress.Bytes) }},
		{"Records/s", "num", func(p inventory.Partition) g.Node { return known(p.RecordsPerSecond, rate) }},
		{"Raft group", "", func(p inventory.Partition) g.Node { return g.Textf("group %d", p.RaftGroup) }},
		{"Leader", "", leaderCell},
		{"Complete", "double", func(p inventory.Partition) g.Node {
			return g.Group{completeCell(len(p.Complete), len(p.Replicas)), span("soft small", " on "+namedIDs("node", p.Complete))}
		}},
	},
	weights: map[string]func(inventory.Partition) float64{
		"Size":      func(p inventory.Partition) float64 { return weight(p.SizeBytes) },
		"Records/s": func(p inventory.Partition) float64 { return weight(p.RecordsPerSecond) },
		"Complete":  func(p inventory.Partition) float64 { return float64(len(p.Replicas) - len(p.Complete)) },
	},
}

func (p *page) topicsView() g.Node {
	if !p.Query.Has("topic") {
		list := p.Lists.Topics()
		return g.Group{p.clusterTiles(), topicListing.unknownIf(list.Stale, "Leaders", "Complete").show(p.Query, list.Topics)}
	}

	name := p.Query.Get("topic")
	t, err := p.Lists.Topic(name)
	if err != nil {
		return notListed(name, err, h.P(g.Text("If it was deleted by mistake, see "), pageLink("docs/operating/deleted-topic.md")))
	}

	trouble := func(name string, partitions int, tone string) tile {
		if t.Stale {
			return tile{name: name, value: g.Text(unknown)}
		}
		return tile{name: name, value: g.Text(count(partitions)), tone: toneIf(partitions > 0, tone)}
	}

	return g.Group{
		subject("Topic", name),
		g.If(t.DisksFull && !t.Stale, h.P(h.ID("disks-full"), bad("disks full: producers are refused").html())),
		tiles(
			tile{"Partitions", g.Text(count(t.PartitionCount)), "", ""},
			tile{"Size", known(t.SizeBytes, progress.Bytes), "", ""},
			tile{"Records/s", known(t.RecordsPerSecond, rate), "", ""},
			trouble("Under-replicated", t.UnderReplicated, "warn"),
			trouble("Without a leader", t.Leaderless, "bad")),
		partitionListing.unknownIf(t.Stale, "Leader", "Complete").show(p.Query, t.Partitions),
	}
}

func leadersCell(t inventory.Topic) g.Node {
	if len(t.Leaders) == 0 {
		return bad("none").html()
	}

	return g.Group{
		g.Text(namedIDs("node", t.Leaders) + " "),
		g.If(t.Leaderless > 0, bad("none for "+count(t.Leaderless)).html()),
		g.If(t.DisksFull, bad("disks full").html()),
	}
}

func leaderCell(p inventory.Partition) g.Node {
	if p.Leader == nil {
		return bad("none").html()
	}
	return g.Text(nodeLabel(*p.Leader))
}

func completeCell(complete, replicas int) g.Node {
	text := fmt.Sprintf("%d of %d", complete, replicas)

	switch {
	case complete == 0:
		return bad(text).html()
	case complete < replicas:
		return warn(text).html()
	}
	return good(text).html()
}
