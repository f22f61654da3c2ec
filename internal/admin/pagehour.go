package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"lockstep/internal/admin/chart"
	"lockstep/internal/cluster/lasthour"
	"lockstep/internal/sys/progress"
)

// hourRange is a length of time that the charts can show.
type hourRange struct {
	key, title string
	length     time.Duration
}

var hourRanges = []hourRange{
	{"5m", "Last 5 minutes", 5 * time.Minute},
	{"15m", "Last 15 minutes", 15 * time.Minute},
	{"1h", "Last hour", time.Hour},
}

var hourExplained = []string{
	"Each point covers 5 s of client traffic on all nodes. Replication is not counted. Hover over a chart to see the highest values " +
		"at that time.",
	"In is the size of Produce requests, including refused ones. Out is the size of responses to Fetch and ShareFetch.",
	"Latency runs from a Produce request's last byte until its response is written. Percentiles are estimated from buckets of 1 ms to 30 s.",
	"A request has failed if any of its partitions got an error, or if its connection was closed instead. Clients retry most of them.",
	"A line has a gap where nothing was measured.",
}

// shownRange is the one that was asked for, or else as much of the hour as is known.
func (p *page) shownRange() hourRange {
	for _, r := range hourRanges {
		if r.key == p.Query.Get("last") {
			return r
		}
	}

	if len(p.Hour.Samples) > 0 {
		if length := p.Hour.Now - p.Hour.Samples[0].From; length < time.Hour-time.Minute {
			return hourRange{title: "Traffic since " + p.Now.Add(-length).UTC().Format("15:04"), length: max(length, 30*time.Second)}
		}
	}
	return hourRanges[len(hourRanges)-1]
}

func (p *page) hourCard() g.Node {
	shown := p.shownRange()
	c := card{id: "hour", title: shown.title}
	if len(p.Hour.Samples) == 0 {
		return c.html(h.P(h.Class("soft"), g.Text("Nothing has been measured yet. The charts begin 10 s after a node's start.")))
	}

	c.tools = h.Nav(h.Class("ranges"), h.Aria("label", "Time shown"), g.Map(hourRanges, func(r hourRange) g.Node {
		return h.A(h.Href(pageURL("last", r.key)+"#hour"), g.If(r == shown, h.Aria("current", "true")), g.Text(progress.Span(r.length)))
	}))

	w := newHourWindow(p.Hour, p.Now, shown.length)
	return c.html(
		h.Div(h.Class("charts"), w.charts()),
		h.Div(h.Class("notes"),
			h.P(span("key change", plural(len(w.Changes), "leader change")), span("key partial", withoutNodes(w.missing()))),
			w.changeList(),
			h.Details(h.ID("measured"), h.Summary(g.Text("What is measured")), bullets(hourExplained))))
}

// hourWindow is the part of the hour that is shown.
type hourWindow struct {
	lasthour.Hour
	span chart.Span
}

func newHourWindow(hour lasthour.Hour, now time.Time, length time.Duration) hourWindow {
	begin := hour.Now - length
	for len(hour.Samples) > 0 && hour.Samples[0].To <= begin {
		hour.Samples = hour.Samples[1:]
	}
	for len(hour.Changes) > 0 && hour.Changes[0].At <= begin {
		hour.Changes = hour.Changes[1:]
	}
	return hourWindow{hour, chart.Span{From: now.Add(-length), To: now}}
}

func (w hourWindow) clock(at time.Duration) time.Time { return w.span.To.Add(at - w.Now) }

func (w hourWindow) between(from, to time.Duration) chart.Span {
	return chart.Span{From: w.clock(from), To: w.clock(to)}
}

func (w hourWindow) charts() g.Node {
	in := chart.Line{Name: "in", Class: "first"}
	out := chart.Line{Name: "out", Class: "second"}
	p99 := chart.Line{Name: "p99", Class: "first"}
	median := chart.Line{Name: "median", Class: "second"}
	all := chart.Line{Name: "all", Class: "first"}
	failed := chart.Line{Name: "failed", Class: "failed"}

	for _, s := range w.Samples {
		add := func(l *chart.Line, value float64) {
			l.Points = append(l.Points, chart.Point{Span: w.between(s.From, s.To), Value: value})
		}

		add(&in, s.BytesIn)
		add(&out, s.BytesOut)
		add(&all, s.Produces)
		add(&failed, s.Failed)
		if s.P99 > 0 { // without requests there is no latency
			add(&p99, s.P99)
			add(&median, s.Median)
		}
	}

	marks := w.marks()
	shades := w.shades()
	draw := func(id, title string, axis chart.Axis, lines ...chart.Line) g.Node {
		c := chart.Chart{ID: id, Title: title, Axis: axis, Lines: lines, Window: w.span, Marks: marks, Shades: shades, Fresh: 2 * lasthour.Interval}
		return c.HTML()
	}

	return g.Group{
		draw("throughput", "Throughput", chart.BytesPerSecond, in, out),
		draw("latency", "Produce latency", chart.Seconds, p99, median),
		draw("requests", "Produce requests", chart.PerSecond, all, failed),
	}
}

// marks joins the leader changes that would cover each other.
func (w hourWindow) marks() []chart.Note {
	near := w.span.To.Sub(w.span.From) / 60

	var marks []chart.Note
	for rest := w.Changes; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].At-rest[0].At < near {
			n++
		}

		marks = append(marks, chart.Note{Span: w.between(rest[0].At, rest[n-1].At), Text: strings.Join(w.describe(rest[:n], 3), "\n")})
		rest = rest[n:]
	}
	return marks
}

// changeList has the marks' texts for readers without a pointer.
func (w hourWindow) changeList() g.Node {
	changes := slices.Clone(w.Changes)
	slices.Reverse(changes)

	return g.If(len(changes) > 0, h.Details(h.ID("elections"), h.Summary(g.Text("Why leaders changed")), bullets(w.describe(changes, pageRows))))
}

func (w hourWindow) describe(changes []lasthour.Change, limit int) []string {
	shown, more := atMost(changes, limit)

	var lines []string
	for _, c := range shown {
		lines = append(lines, fmt.Sprintf("%s Raft group %d, node %d → node %d: %s", w.clock(c.At).UTC().Format(time.TimeOnly), c.Group, c.From, c.To, c.Why))
	}
	if more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", more))
	}
	return lines
}

// shades are the times whose sums lack a node.
func (w hourWindow) shades() []chart.Note {
	var shades []chart.Note
	for _, s := range w.Samples {
		next := chart.Note{Span: w.between(s.From, s.To), Text: withoutNodes(s.Missing)}
		last := len(shades) - 1

		switch {
		case next.Text == "":
		case last >= 0 && shades[last].Text == next.Text && shades[last].To.Equal(next.From):
			shades[last].To = next.To
		default:
			shades = append(shades, next)
		}
	}
	return shades
}

func (w hourWindow) missing() []int32 {
	var ids []int32
	for _, s := range w.Samples {
		ids = append(ids, s.Missing...)
	}

	slices.Sort(ids)
	return slices.Compact(ids)
}

func withoutNodes(ids []int32) string {
	if len(ids) == 0 {
		return ""
	}
	return "no figures from " + namedIDs("node", ids)
}

func bullets(lines []string) g.Node {
	return h.Ul(g.Map(lines, func(s string) g.Node { return h.Li(g.Text(s)) }))
}
