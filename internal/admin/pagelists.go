package admin

import (
	"context"
	"net/http"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"lockstep/internal/admin/inventory"
)

const (
	// listsWait is short, because the page is needed most while a peer hangs. A later refresh gets the result.
	listsWait = 500 * time.Millisecond
	// listsOld is the age from which the page says how old its lists are.
	listsOld = 10 * time.Second

	highlightRows = 5
)

// topicsAndGroups is an inventory.Snapshot.
type topicsAndGroups interface {
	Topics() inventory.TopicList
	Groups() inventory.GroupList
	Topic(name string) (inventory.TopicDetail, error)
	Group(name string) (inventory.GroupDetail, error)
}

// pageLists has the topics and groups.
type pageLists struct {
	topicsAndGroups // nil if they are not there yet
}

func (s *Server) listsFor(r *http.Request, view string) pageLists {
	if view == viewRaft {
		return pageLists{}
	}

	ctx, cancel := context.WithTimeout(r.Context(), listsWait)
	defer cancel()

	snapshot, _ := s.cluster.Inventory.Snapshot(ctx) // after the wait, the one before will do
	if snapshot == nil {
		return pageLists{}
	}
	return pageLists{topicsAndGroups: snapshot}
}

// show draws a view that needs the lists.
func (l pageLists) show(view func() g.Node) g.Node {
	if l.topicsAndGroups == nil {
		waiting := card{id: "no-lists", title: "Topics and consumer groups"}
		return waiting.html(h.P(h.Class("soft"), g.Text("Waiting for the other nodes and the brokers.")))
	}
	return g.Group{l.notice(), view()}
}

// notice says what the lists lack.
func (l pageLists) notice() g.Node {
	origin := l.Topics().Origin
	warnings, _ := atMost(origin.Warnings, maxPageProblems)

	lines := g.Map(warnings, func(s string) g.Node { return h.Li(g.Text(s)) })
	if age := time.Since(origin.Taken); age > listsOld {
		lines = append(lines, h.Li(g.Text("topics and groups were read "+ago(age))))
	}
	return g.If(len(lines) > 0, h.Ul(h.ID("notice"), h.Class("notice"), lines))
}

// highlights has the first columns of the busiest topics, and of the groups that lag most.
func (p *page) highlights() g.Node {
	topics := p.Lists.Topics().Topics
	busiest, _ := atMost(heaviestFirst(topics, topicListing.weights["Records/s"]), highlightRows)
	left := card{id: "topics", title: "Busiest topics", empty: topicListing.empty}
	left.tools = link(pageURL("view", viewTopics), plural(len(topics), "topic")+" →")

	groups := p.Lists.Groups().Groups
	slowest, _ := atMost(heaviestFirst(groups, consumerListing.weights["Lag"]), highlightRows)
	right := card{id: "consumers", title: "Consumer groups by lag", empty: consumerListing.empty}
	right.tools = link(pageURL("view", viewGroups), plural(len(groups), "group")+" →")

	return h.Div(h.ID("highlights"), h.Class("pair"),
		table(left, busiest, topicListing.columns[:4]),
		table(right, slowest, consumerListing.columns[:4]))
}

// subject is the heading of one topic or group.
func subject(kind, name string) g.Node {
	return h.H2(h.ID("subject"), h.Class("subject"), span("sub", kind), span("name", shownName(name)))
}

func notListed(name string, err error, more ...g.Node) g.Node {
	return card{id: "absent", title: shownName(name)}.html(h.P(h.Class("soft"), g.Text(err.Error())), g.Group(more))
}
