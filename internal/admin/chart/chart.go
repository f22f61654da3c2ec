// Package chart draws values over time as SVG, for the status page. A chart needs no script, and fits any width: only its
// lines are stretched, and its texts are placed in percent. Colours and sizes are in the page's style.
package chart

import (
	"fmt"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// columns is the number of strips that show their values under the pointer.
const columns = 60

// Span is a stretch of time.
type Span struct{ From, To time.Time }

// Point is the value of a Span. A line is broken where a point does not begin at the end of the one before.
type Point struct {
	Span
	Value float64
}

// Line is a series of points, oldest first.
type Line struct {
	Name, Class string
	Points      []Point
}

// Note is a text about a Span.
type Note struct {
	Span
	Text string
}

// Chart is a figure with a title and a legend.
type Chart struct {
	ID, Title string
	Window    Span
	Axis      Axis
	Lines     []Line
	Marks     []Note // vertical lines, at From
	Shades    []Note
	// Fresh is how long the legend shows a line's last value.
	Fresh time.Duration
}

// HTML draws the chart.
func (c *Chart) HTML() g.Node {
	var peak float64
	var summary strings.Builder
	summary.WriteString(c.Title)
	for _, l := range c.Lines {
		value, known := l.peak(c.Window)
		peak = max(peak, value)
		if known {
			fmt.Fprintf(&summary, "; %s at most %s", l.Name, c.Axis.format(value))
		}
	}
	y := c.Axis.scale(peak)

	lines := g.Map(c.Lines, func(l Line) g.Node { return shape("path", "line "+l.Class, g.Attr("d", c.path(l, y))) })
	return h.Figure(h.Class("chart"), h.ID(c.ID),
		h.FigCaption(h.H3(g.Text(c.Title)), g.Map(c.Lines, c.legend)),
		shape("svg", "plot", h.Role("img"), h.Aria("label", summary.String()),
			g.Map(c.Shades, func(n Note) g.Node { return c.strip("shade", n.Span) }),
			c.grid(y),
			c.clock(),
			g.El("svg", g.Attr("viewBox", "0 0 1000 100"), g.Attr("preserveAspectRatio", "none"), lines),
			c.readings(),
			g.Map(c.Marks, c.mark)))
}

// peak returns the highest value of the points that overlap s.
func (l Line) peak(s Span) (value float64, known bool) {
	for _, p := range l.Points {
		if p.To.After(s.From) && p.From.Before(s.To) {
			value = max(value, p.Value)
			known = true
		}
	}
	return value, known
}

func (c *Chart) legend(l Line) g.Node {
	value := "–"
	if n := len(l.Points); n > 0 && c.Window.To.Sub(l.Points[n-1].To) <= c.Fresh {
		value = c.Axis.format(l.Points[n-1].Value)
	}
	return h.Span(h.Class("key "+l.Class), g.Text(l.Name+" "), h.B(g.Text(value)))
}

// x returns the place of a time, from 0 to 1.
func (c *Chart) x(t time.Time) float64 {
	return clamp(t.Sub(c.Window.From).Seconds() / c.Window.To.Sub(c.Window.From).Seconds())
}

func (c *Chart) path(l Line, y scale) string {
	var d strings.Builder
	var end time.Time
	for _, p := range l.Points {
		height := 100 * (1 - y.place(p.Value))
		if !p.From.Equal(end) {
			fmt.Fprintf(&d, "M%.0f %.1f", 1000*c.x(p.From), height)
		}

		fmt.Fprintf(&d, "L%.0f %.1f", 1000*c.x(p.To), height)
		end = p.To
	}
	return d.String()
}

func (c *Chart) grid(y scale) g.Node {
	return g.Map(y.ticks, func(value float64) g.Node {
		at := 1 - y.place(value)
		return g.Group{
			shape("line", "grid", percent("x2", 1), percent("y1", at), percent("y2", at)),
			shape("text", "value", g.Attr("x", "-8"), percent("y", at), g.Attr("dy", "4"), g.Text(c.Axis.format(value))),
		}
	})
}

// clock labels about four round times.
func (c *Chart) clock() g.Node {
	var step time.Duration
	for _, seconds := range []time.Duration{15, 30, 60, 120, 300, 600, 900} {
		step = seconds * time.Second
		if 4*step >= c.Window.To.Sub(c.Window.From) {
			break
		}
	}

	layout := "15:04"
	if step < time.Minute {
		layout = time.TimeOnly
	}

	var labels g.Group
	for t := c.Window.From.Truncate(step).Add(step); t.Before(c.Window.To); t = t.Add(step) {
		labels = append(labels, shape("text", "time", percent("x", c.x(t)), percent("y", 1), g.Attr("dy", "18"), g.Text(t.UTC().Format(layout))))
	}
	return labels
}

// readings are the strips that show their highest values under the pointer.
func (c *Chart) readings() g.Node {
	width := c.Window.To.Sub(c.Window.From) / columns

	var all g.Group
	for i := range time.Duration(columns) {
		s := Span{c.Window.From.Add(i * width), c.Window.From.Add((i + 1) * width)}

		var values strings.Builder
		for _, l := range c.Lines {
			if value, known := l.peak(s); known {
				values.WriteString(" · " + l.Name + " " + c.Axis.format(value))
			}
		}
		if values.String() == "" {
			continue
		}

		text := g.El("text", percent("x", 1), g.Attr("y", "-14"), g.Text(s.To.UTC().Format("15:04:05")+values.String()))
		all = append(all, shape("g", "reading", c.strip("column", s), text, c.shadeAt(s)))
	}
	return all
}

// shadeAt explains the first shade that s touches.
func (c *Chart) shadeAt(s Span) g.Node {
	for _, n := range c.Shades {
		if n.From.Before(s.To) && n.To.After(s.From) {
			return g.El("title", g.Text(n.Text))
		}
	}
	return nil
}

func (c *Chart) strip(class string, s Span) g.Node {
	return shape("rect", class, percent("x", c.x(s.From)), percent("width", c.x(s.To)-c.x(s.From)), percent("height", 1))
}

func (c *Chart) mark(n Note) g.Node {
	at := c.x(n.From)
	return shape("g", "mark",
		g.El("title", g.Text(n.Text)),
		g.El("line", percent("x1", at), percent("x2", at), percent("y2", 1)),
		g.El("circle", percent("cx", at), g.Attr("cy", "-4"), g.Attr("r", "4")))
}

func shape(name, class string, children ...g.Node) g.Node {
	return g.El(name, h.Class(class), g.Group(children))
}

func percent(name string, share float64) g.Node {
	return g.Attr(name, fmt.Sprintf("%.4g%%", 100*share))
}
