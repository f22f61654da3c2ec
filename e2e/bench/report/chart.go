package report

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// The chart's measures, in pixels.
const (
	chartWidth = 720
	barsFrom   = 250
	barsWidth  = 400
	lineHeight = 24
)

// The chart brings its own background, so that it reads the same on a light and a dark page.
const (
	paper  = "#f6f8fa"
	ink    = "#1f2328"
	ahead  = "#0969da"
	behind = "#bc4c00"
)

// longestBar is the largest ratio that is drawn to scale. One outlier must not shrink the rest.
const longestBar = 4

var legend = fmt.Sprintf("dashed line: the native cluster; a broken bar is cut off at %d×", longestBar)

// Chart draws each ratio to the native cluster as a bar.
func (r *Run) Chart() string {
	var rates, times []result
	top := 2.0
	for _, x := range r.results() {
		if x.Short == "" || math.IsNaN(x.ratio) || math.IsInf(x.ratio, 0) {
			continue
		}
		top = min(max(top, math.Ceil(x.ratio)), longestBar)
		if x.Figure == MiB {
			rates = append(rates, x)
		} else {
			times = append(times, x)
		}
	}
	c := &chart{scale: barsWidth / top, y: 4}
	c.panel("Throughput relative to a native cluster: longer is better", rates)
	c.panel("Time relative to a native cluster: shorter is better", times)
	c.y += lineHeight
	c.text(barsFrom, "", legend)
	height := c.y + 14
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img" font-family="sans-serif" font-size="13" fill="%s">
<title>Lockstep's figures as multiples of a native cluster's</title>
<rect width="%[1]d" height="%[2]d" rx="6" fill="%[4]s"/>
%s</svg>
`, chartWidth, height, ink, paper, c.body.String())
}

// chart is drawn from the top down.
type chart struct {
	body  strings.Builder
	scale float64 // pixels of a ratio of one
	y     int     // of the last line of text
}

func (c *chart) text(x float64, attributes, s string) {
	fmt.Fprintf(&c.body, "<text x=\"%.0f\" y=\"%d\"%s>%s</text>\n", x, c.y, attributes, html.EscapeString(s))
}

func (c *chart) panel(title string, results []result) {
	if len(results) == 0 {
		return
	}
	c.y += lineHeight + 4
	c.text(14, ` font-weight="bold"`, title)
	from := c.y + 8
	for _, x := range results {
		c.y += lineHeight
		colour := behind
		if (x.ratio >= 1) == (x.Figure == MiB) {
			colour = ahead
		}
		c.text(barsFrom-10, ` text-anchor="end"`, x.Short)
		fmt.Fprintf(&c.body, "<rect x=\"%d\" y=\"%d\" width=\"%.0f\" height=\"16\" fill=\"%s\"/>\n", barsFrom, c.y-12, min(x.ratio*c.scale, barsWidth), colour)
		if x.ratio > longestBar {
			c.markCut()
		}
		c.text(chartWidth-14, ` text-anchor="end"`, ratio(x.ratio)+"×")
	}
	fmt.Fprintf(&c.body, "<path d=\"M%.0f %dV%d\" stroke=\"%s\" stroke-dasharray=\"3 3\"/>\n", barsFrom+c.scale, from, c.y+8, ink)
}

// markCut breaks the current line's bar near its end, by two slanted gaps.
func (c *chart) markCut() {
	const gaps = `<path class="cut" d="M%d %dl8 -20m0 20l8 -20" stroke="%s" stroke-width="3"/>`
	fmt.Fprintf(&c.body, gaps+"\n", barsFrom+barsWidth-36, c.y+6, paper)
}
