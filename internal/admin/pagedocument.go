package admin

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// document is the page as HTML. Text and the values of attributes are escaped; only the
// page's own style and script are raw.
func (p *page) document() g.Node {
	name := p.Status.ClusterID + " · Lockstep"
	stale := staleNotices(p.Status.NodeID, name, p.Now, p.otherPages())
	// Without an address, a browser does not reload a page whose own address has a fragment.
	refresh := h.Meta(g.Attr("http-equiv", "refresh"), h.Content("5; url=?"+p.Query.Encode()))

	return h.Doctype(h.HTML(h.Lang("en"),
		documentHead(p.Verdict.Text+" · "+name, h.NoScript(refresh)),
		pageBody(p.Version, p.top(), g.Group{stale, p.content()}, link("status", "status (JSON)"))))
}

// pageBody is the frame of the status page. The script replaces top and content, and leaves the footer with its links as it is.
func pageBody(version string, top, content g.Node, links ...g.Node) g.Node {
	// data-build lets the script detect an upgraded node, and reload the whole page.
	return h.Body(h.Data("build", cspHash(version+pagePolicy)),
		h.Div(h.ID("live"), top, h.Main(h.Class("wrap"), content)),
		h.Footer(h.Class("wrap"),
			h.Span(g.Text("Read-only. Times are in UTC.")),
			g.Group(links), link("readyz", "readyz"), link("livez", "livez"), link("metrics", "metrics")),
		h.Script(g.Raw(pageJS)))
}

// staleNotices are sent with every view, and are hidden while the page is current. One is for a page that has become too old, for
// example in a frozen tab, and one for a node that does not respond. Each takes the place of all other content, so that no old verdict
// stays in sight. The script fills in the reason, and gives the tab the notice's title.
func staleNotices(node int32, name string, now time.Time, more ...g.Node) g.Node {
	return g.Group{
		h.P(h.Class("soft"), h.ID("waiting"), h.Data("title", name), g.Text("Waiting for a current report from "+nodeLabel(node)+".")),
		h.Section(h.Class("card"), h.ID("stale"), h.Role("alert"), h.Data("title", "No response · "+name),
			h.Div(h.Class("headline bad"), h.H2(g.Text("No response from "+nodeLabel(node))),
				h.P(g.Text("its last response was at "), span("nowrap", timestamp(now)))),
			h.P(h.Span(h.ID("reason")), g.Text(" This page keeps trying, and continues when the node responds.")),
			g.Group(more)),
	}
}

func timestamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

func documentHead(title string, more ...g.Node) g.Node {
	return h.Head(
		h.Meta(h.Charset("utf-8")),
		h.Meta(h.Name("viewport"), h.Content("width=device-width, initial-scale=1")),
		h.TitleEl(g.Text(title)),
		h.Link(h.Rel("icon"), h.Href("data:,")),
		g.Group(more),
		h.StyleEl(g.Raw(pageCSS)))
}

func (p *page) top() g.Node {
	seen := g.Textf("as node %d sees it · %s", p.Status.NodeID, timestamp(p.Now))
	return pageHeader(p.Query, p.Status.ClusterID, p.Verdict.html(), h.P(h.Class("seen soft small"), seen))
}

func pageHeader(query pageQuery, title string, state ...g.Node) g.Node {
	tab := func(view, text string) g.Node {
		return h.A(h.ID("tab-"+view), h.Href(pageURL("view", view)), g.If(view == query.view(), h.Aria("current", "page")), g.Text(text))
	}

	return h.Header(h.Class("top"), h.Div(h.Class("wrap"),
		h.H1(h.Small(g.Text("Lockstep")), g.Text(title)),
		g.Group(state),
		h.Button(h.ID("forget"), h.Type("button"), g.Text("Forget the token")),
		h.Nav(h.Aria("label", "Views"),
			tab(viewOverview, "Overview"), tab(viewTopics, "Topics"), tab(viewGroups, "Consumer groups"), tab(viewRaft, "Raft"),
			h.A(h.ID("tab-manual"), h.Href(manualRoute), g.Text("Manual")))))
}

func (p *page) content() g.Node {
	switch p.Query.view() {
	case viewTopics:
		return p.Lists.show(p.topicsView)
	case viewGroups:
		return p.Lists.show(p.consumersView)
	case viewRaft:
		return g.Group{p.groupsCard(), p.peersCard(), p.changesCard()}
	}

	return g.Group{p.verdictBox(), p.clusterTiles(), p.nodesCard(), p.copiesCard(), p.offlineCard(), p.hourCard(),
		p.Lists.show(p.highlights), p.sharesCard()}
}

// card is a section of the page.
type card struct {
	id, title, about string
	tools            g.Node // stands beside the title

	caption string
	empty   string                   // stands in place of a table without rows; without it, the card is left out
	heading func(name string) g.Node // draws the head of a column; nil for its name
}

func (c card) html(content ...g.Node) g.Node {
	return h.Section(h.Class("card"), h.ID(c.id), h.Aria("labelledby", "h-"+c.id),
		h.Header(
			h.Div(h.H2(h.ID("h-"+c.id), g.Text(c.title)), g.If(c.about != "", h.P(h.Class("soft small"), g.Text(c.about)))),
			c.tools),
		g.Group(content))
}

type column[R any] struct {
	name, class string
	cell        func(R) g.Node
}

// table fills a card. The first column names the rows.
func table[R any](c card, rows []R, columns []column[R], below ...g.Node) g.Node {
	if len(rows) == 0 {
		return g.If(c.empty != "", c.html(h.P(h.Class("soft"), g.Text(c.empty))))
	}
	if c.heading == nil {
		c.heading = g.Text
	}

	head := h.Tr(g.Map(columns, func(col column[R]) g.Node {
		return h.Th(h.Scope("col"), g.If(strings.HasPrefix(col.class, "num"), h.Class("num")), c.heading(col.name))
	}))
	body := g.Map(rows, func(r R) g.Node {
		// On narrow screens the header row is hidden, and each cell shows its data-label instead.
		return h.Tr(h.Th(h.Scope("row"), columns[0].cell(r)), g.Map(columns[1:], func(col column[R]) g.Node {
			return h.Td(h.Data("label", col.name), g.If(col.class != "", h.Class(col.class)), h.Span(col.cell(r)))
		}))
	})

	return c.html(
		h.Div(h.Class("scroll"), h.TabIndex("0"), h.Role("region"), h.Aria("labelledby", "h-"+c.id),
			h.Table(h.Caption(g.Text(cmp.Or(c.caption, c.title))), h.THead(head), h.TBody(body))),
		g.Group(below))
}

// tile is one figure in large type.
type tile struct {
	name       string
	value      g.Node
	note, tone string
}

func tiles(all ...tile) g.Node {
	return h.Dl(h.Class("tiles"), h.ID("tiles"), g.Map(all, func(t tile) g.Node {
		return h.Div(h.Class("tile "+t.tone), h.Dt(g.Text(t.name)), h.Dd(h.Span(h.Class("big"), t.value), g.Text(" "), span("soft small", t.note)))
	}))
}

func toneIf(trouble bool, tone string) string {
	if trouble {
		return tone
	}
	return ""
}

// leftOut says how many rows a table does not show.
func leftOut(n int, what string) g.Node {
	return g.If(n > 0, h.P(h.Class("soft"), g.Textf("%d %s: see ", n, what), h.Code(g.Text("lockstep status -o json")), g.Text(".")))
}

func (c chip) html() g.Node {
	return h.Span(h.Class("chip "+c.Tone), h.Span(h.Aria("hidden", "true"), g.Text(c.Sign)), g.Text(c.Text))
}

// span is left out if it has no text.
func span(class, text string) g.Node { return g.If(text != "", h.Span(h.Class(class), g.Text(text))) }

func link(route, text string) g.Node { return h.A(h.Href(route), g.Text(text)) }

func nodeLabel(id int32) string { return fmt.Sprint("node ", id) }
