package admin

import (
	"cmp"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

const (
	viewOverview = "overview"
	viewTopics   = "topics"
	viewGroups   = "groups"
	viewRaft     = "raft"
)

// pageRows is how many rows of a list are sent at a time, so that the page does not grow with the cluster.
const pageRows = 25

// pageQuery says what the page shows. A value that makes no sense counts as absent.
type pageQuery struct{ url.Values }

func (q pageQuery) view() string {
	switch view := q.Get("view"); {
	case q.Has("topic"):
		return viewTopics
	case q.Has("group"):
		return viewGroups
	case view == viewTopics, view == viewGroups, view == viewRaft:
		return view
	}
	return viewOverview
}

// with returns the link to this view with one value changed, and without some others.
func (q pageQuery) with(key, value string, without ...string) string {
	next := url.Values{}
	maps.Copy(next, q.Values)
	next.Set(key, value)

	for _, other := range without {
		next.Del(other)
	}
	return "?" + next.Encode()
}

func pageURL(key, value string) string { return pageQuery{}.with(key, value) }

// listing is a table of any length, which the node filters, sorts and cuts into pages.
type listing[R any] struct {
	card
	columns []column[R]
	// name, if set, is what the filter searches, both as it is and as it is shown.
	name func(R) string
	// weights sort by a column, the heaviest row first. The rows come sorted by the first column.
	weights map[string]func(R) float64
}

func (l listing[R]) show(q pageQuery, rows []R) g.Node {
	if l.name != nil {
		l.tools = q.filterForm()
	}
	if l.weights != nil {
		l.heading = func(name string) g.Node { return l.sortLink(q, name) }
	}

	if part := strings.ToLower(strings.TrimSpace(q.Get("q"))); part != "" && l.name != nil {
		l.empty = "No name has this text."
		has := func(name string) bool { return strings.Contains(strings.ToLower(name), part) }
		rows = slices.DeleteFunc(slices.Clone(rows), func(r R) bool { return !has(l.name(r)) && !has(shownName(l.name(r))) })
	}
	if by := l.weights[q.Get("sort")]; by != nil {
		rows = heaviestFirst(rows, by)
	}

	number, _ := strconv.Atoi(q.Get(l.pageKey())) // 0 if it is no number
	number = max(1, min(number, (len(rows)+pageRows-1)/pageRows))
	shown, _ := atMost(rows[(number-1)*pageRows:], pageRows)
	return table(l.card, shown, l.columns, q.pager(l.pageKey(), number, len(rows)))
}

// unknownIf blanks the columns that a node without a majority cannot know.
func (l listing[R]) unknownIf(stale bool, names ...string) listing[R] {
	l.columns = slices.Clone(l.columns)
	for i := range l.columns {
		if stale && slices.Contains(names, l.columns[i].name) {
			l.columns[i].cell = func(R) g.Node { return span("soft", unknown) }
		}
	}
	return l
}

func (l listing[R]) pageKey() string { return l.id + "-page" }

func (l listing[R]) sortLink(q pageQuery, name string) g.Node {
	first := name == l.columns[0].name
	if !first && l.weights[name] == nil {
		return g.Text(name)
	}

	by := q.Get("sort")
	return g.Group{
		g.If(first && l.weights[by] == nil, h.Aria("sort", "ascending")),
		g.If(!first && name == by, h.Aria("sort", "descending")),
		link(q.with("sort", name, l.pageKey()), name),
	}
}

func (q pageQuery) filterForm() g.Node {
	keep := func(name, value string) g.Node {
		return g.If(value != "", h.Input(h.Type("hidden"), h.Name(name), h.Value(value)))
	}

	return h.Form(h.Role("search"), keep("view", q.view()), keep("sort", q.Get("sort")),
		h.Input(h.ID("filter"), h.Type("search"), h.Name("q"), h.Value(q.Get("q")), h.Placeholder("Part of a name"), h.Aria("label", "Part of a name")),
		h.Button(g.Text("Filter")))
}

func (q pageQuery) pager(key string, number, rows int) g.Node {
	end := min(number*pageRows, rows)
	turn := func(to int, rel, text string) g.Node {
		return h.A(h.Href(q.with(key, strconv.Itoa(to))), h.Rel(rel), g.Text(text))
	}

	return g.If(rows > pageRows, h.Div(h.Class("pager"),
		span("soft", count((number-1)*pageRows+1)+" to "+count(end)+" of "+count(rows)),
		g.If(number > 1, turn(number-1, "prev", "Previous")),
		g.If(end < rows, turn(number+1, "next", "Next"))))
}

// heaviestFirst sorts a copy, since all requests share the rows.
func heaviestFirst[R any](rows []R, by func(R) float64) []R {
	rows = slices.Clone(rows)
	slices.SortStableFunc(rows, func(a, b R) int { return cmp.Compare(by(b), by(a)) })
	return rows
}

// weight puts what is unknown before what is known to be 0.
func weight[N int | int64 | float64](value *N) float64 {
	if value == nil {
		return math.SmallestNonzeroFloat64
	}
	return float64(*value)
}
