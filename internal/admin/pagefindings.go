package admin

import (
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"lockstep/internal/admin/manual"
	"lockstep/internal/sys/finding"
)

func findingRows(f finding.Finding) g.Node {
	label := "Cause"
	if f.Level == finding.Warning {
		label = "Warning"
	}

	return g.Group{
		h.Dt(g.Text(label)), h.Dd(h.B(g.Text(f.What))),
		nextRow(g.Text(f.Next), g.If(f.Page != "", g.Group{g.Text("; see "), pageLink(f.Page)})),
	}
}

func nextRow(step ...g.Node) g.Node { return g.Group{h.Dt(g.Text("Next")), h.Dd(step...)} }

// pageLink links only to pages of this build. Findings come from peers too, whose release may have others.
func pageLink(page string) g.Node {
	file, _, _ := strings.Cut(page, "#")
	if name, inManual := strings.CutPrefix(file, manualRoute); !inManual || !manual.Has(name) {
		return g.Text(page)
	}
	return link(page, file)
}
