package admin

import (
	"fmt"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// document is the page as HTML. Text and the values of attributes are escaped; only the
// page's own style and script are raw.
func (p *page) document() g.Node {
	return h.Doctype(h.HTML(h.Lang("en"),
		h.Head(
			h.Meta(h.Charset("utf-8")),
			h.Meta(h.Name("viewport"), h.Content("width=device-width, initial-scale=1")),
			h.TitleEl(g.Textf("%s · %s · Lockstep", p.Verdict.Text, p.ClusterID)),
			h.Link(h.Rel("icon"), h.Href("data:,")),
			h.NoScript(h.Meta(g.Attr("http-equiv", "refresh"), h.Content("5"))),
			h.StyleEl(g.Raw(pageCSS))),
		// data-build lets the script detect an upgraded node, and reload the whole page.
		h.Body(h.Data("node", nodeLabel(p.NodeID)), h.Data("build", cspHash(p.Version+pagePolicy)),
			h.Div(h.ID("stale"), h.Class("stale"), h.Role("alert"), g.Attr("hidden")),
			h.Div(h.Class("wrap"),
				p.top(),
				h.Main(p.verdictBox(), p.summary(),
					p.nodesCard(), p.copiesCard(), p.groupsCard(), p.sharesCard(), p.changesCard(), p.offlineCard()),
				h.Footer(h.Span(g.Text("Updates itself every 2 s; without JavaScript every 5 s.")),
					link("status", "status (JSON)"), link("readyz", "readyz"), link("livez", "livez"), link("metrics", "metrics"))),
			h.Script(g.Raw(pageJS)))))
}

func (p *page) top() g.Node {
	return h.Div(h.Class("top"), part("top"),
		h.H1(h.Small(g.Text("Lockstep cluster")), g.Text(p.ClusterID)),
		h.P(h.Class("seen soft small"), g.Textf("as node %d sees it", p.NodeID), h.Br(), span("num", p.Now),
			g.If(p.Version != "", g.Text(" · version "+p.Version))))
}

func (p *page) verdictBox() g.Node {
	class := "verdict " + p.Verdict.Tone
	var problems g.Node
	if len(p.Problems) > 0 {
		class += " many"
		problems = h.Ul(g.Map(p.Problems, func(s string) g.Node { return h.Li(g.Text(s)) }),
			g.If(p.MoreProblems > 0, h.Li(g.Textf("and %d more: see ", p.MoreProblems), link("status", "/status"))))
	}
	return h.Div(part("verdict"), h.Role("status"), h.Aria("live", "polite"),
		h.Div(h.Class(class),
			h.Span(h.Class("sign"), h.Aria("hidden", "true"), g.Text(p.Verdict.Sign)),
			h.Div(h.Strong(g.Text(p.Verdict.Text)), g.Text(" "), span("soft", p.Tolerance), problems)))
}

func (p *page) summary() g.Node {
	return h.Dl(h.Class("tiles"), part("tiles"), h.Aria("label", "Summary"), g.Map(p.Tiles, func(t tile) g.Node {
		return h.Div(h.Class("tile "+t.Tone), h.Dt(g.Text(t.Name)), h.Dd(span("big", t.Value), g.Text(" "), span("small", t.Note)))
	}))
}

// card is a section of the page with one table.
type card struct {
	id, title, about string
	caption          string
	empty            string // stands in place of a table without rows
}

type column[R any] struct {
	name, class string
	cell        func(R) g.Node
}

// table fills a card. The first column names the rows.
func table[R any](c card, rows []R, columns []column[R], below ...g.Node) g.Node {
	labelled, title := h.Aria("labelledby", "h-"+c.id), h.H2(h.ID("h-"+c.id), g.Text(c.title))
	frame := g.Group{h.Class("card"), part(c.id), labelled}
	if len(rows) == 0 {
		return h.Section(frame, h.Div(h.Class("quiet"), title, h.P(h.Class("soft"), g.Text(c.empty))))
	}
	head := h.Tr(g.Map(columns, func(col column[R]) g.Node {
		return h.Th(h.Scope("col"), g.If(col.class == "num", h.Class("num")), g.Text(col.name))
	}))
	body := g.Map(rows, func(r R) g.Node {
		// On narrow screens the header row is hidden, and each cell shows its data-label instead.
		return h.Tr(h.Th(h.Scope("row"), columns[0].cell(r)), g.Map(columns[1:], func(col column[R]) g.Node {
			return h.Td(h.Data("label", col.name), g.If(col.class != "", h.Class(col.class)), h.Span(col.cell(r)))
		}))
	})
	return h.Section(frame,
		h.Header(title, g.If(c.about != "", h.P(h.Class("soft small"), g.Text(c.about)))),
		h.Div(h.Class("scroll"), h.ID("s-"+c.id), h.TabIndex("0"), h.Role("region"), labelled,
			h.Table(h.Class("cards"), h.Caption(g.Text(c.caption)), h.THead(head), h.TBody(body))),
		g.Group(below))
}

// leftOut says how many rows a table does not show.
func leftOut(n int, what string) g.Node {
	return g.If(n > 0, h.P(h.Class("soft"), g.Textf("%d %s: see ", n, what), link("status", "/status"), g.Text(".")))
}

func (c chip) html() g.Node {
	return h.Span(h.Class("chip "+c.Tone), h.Span(h.Aria("hidden", "true"), g.Text(c.Sign)), g.Text(c.Text))
}

// part marks an element whose content the script replaces.
func part(id string) g.Node { return g.Group{h.ID(id), g.Attr("data-part")} }

// span is left out if it has no text.
func span(class, text string) g.Node { return g.If(text != "", h.Span(h.Class(class), g.Text(text))) }

func link(route, text string) g.Node { return h.A(h.Href(route), g.Text(text)) }

func nodeLabel(id int32) string { return fmt.Sprint("node ", id) }
