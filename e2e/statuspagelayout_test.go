//go:build e2e

package e2e

import (
	"bytes"
	"image/png"
	"io/fs"
	"os"
	"strings"
	"testing"

	"lockstep/e2e/harness"
)

func TestPageLayout(t *testing.T) {
	c, w := pageCluster(t, harness.ClusterOpts{})
	w.tablesFitAPhone()
	w.picturesOpenInFullSize()
	w.flagsKeepTheirColumn()
	w.accentsStayInTheirRow(c)
}

// hiddenCells returns the cells that a reader must scroll sideways to read, and those that do not name their column.
const hiddenCells = `const hidden = [];
	for (const cell of document.querySelectorAll("article td:not(:empty)")) {
		const table = cell.closest("table");
		const column = table.rows[0].cells[cell.cellIndex];
		const named = !column.textContent || column.checkVisibility() || getComputedStyle(cell, "::before").content.includes(column.textContent);
		if (!named || table.scrollWidth > table.clientWidth || cell.getBoundingClientRect().right > innerWidth) hidden.push(cell.textContent);
	}
	return hidden`

func (w *statusPage) tablesFitAPhone() {
	pages, err := fs.Glob(os.DirFS("../docs"), "reference/*.md")
	if err != nil || len(pages) == 0 {
		w.t.Fatalf("the reference has the pages %q: %v", pages, err)
	}

	w.screen(phoneWidth, false)
	for _, page := range pages {
		w.visit("docs/" + page)
		var hidden []string
		w.run(hiddenCells, &hidden)
		if len(hidden) > 0 {
			w.t.Errorf("a phone hides %d cells of %s, or their column's name, such as %q", len(hidden), page, hidden[0])
		}
	}

	w.visit("docs/reference/alerts.md")
	w.shot("manual-alerts-phone")
}

func (w *statusPage) picturesOpenInFullSize() {
	w.screen(phoneWidth, false)
	w.visit("docs/operating/monitoring.md")
	w.click("article img")

	var width int
	w.run(`return document.contentType === "image/png" ? document.images[0].naturalWidth : 0`, &width)
	if width != desktopWidth {
		w.t.Errorf("a click on a screenshot opens a picture of %d px, want %d", width, desktopWidth)
	}
}

// misplacedFlags returns the flags that span two lines, or whose description runs into them or off the screen.
const misplacedFlags = `const flags = [...document.querySelectorAll("article dt")];
	if (flags.length === 0) return ["(no flag is listed)"];
	return flags.filter((flag) => {
		const lines = flag.firstChild.getClientRects();
		const text = flag.nextElementSibling.getBoundingClientRect();
		const apart = innerWidth > 640 ? text.left >= lines[0].right : text.top >= lines[0].bottom;
		return lines.length > 1 || !apart || text.right > innerWidth;
	}).map((flag) => flag.textContent)`

func (w *statusPage) flagsKeepTheirColumn() {
	w.visit("docs/cli/lockstep_restore.md")
	for name, width := range map[string]int{"manual-flags": desktopWidth, "manual-flags-phone": phoneWidth} {
		w.screen(width, false)
		var misplaced []string
		w.run(misplacedFlags, &misplaced)
		if len(misplaced) > 0 {
			w.t.Errorf("at %d px, these flags are not set apart from their description: %q", width, misplaced)
		}
		w.shot(name)
	}
}

func (w *statusPage) accentsStayInTheirRow(c *harness.Cluster) {
	c.CreateTopic(c.Node(1), "orders", 1)
	leaveLag(w.t, c, "billing", "orders", 0)
	leaveLag(w.t, c, "za"+strings.Repeat("\u0301\u0308", 100), "orders", 0)

	for name, width := range map[string]int{"status-accents": desktopWidth, "status-accents-phone": phoneWidth} {
		w.screen(width, false)
		w.visit("?view=groups")
		w.waitMatch("#consumers", "billing.*za")
		w.wantBlankAbove("#consumers tbody tr:last-child")
		w.shot(name)

		w.click("#consumers tbody tr:last-child a")
		w.waitText("#subject", "za")
		w.wantBlankAbove("#subject")
	}
}

// wantBlankAbove looks at the pixels of the padding above an element, because no box tells how far glyphs reach.
func (w *statusPage) wantBlankAbove(selector string) {
	w.t.Helper()
	var strip map[string]any
	w.run(`const box = document.querySelector(`+quoteJS(selector)+`).getBoundingClientRect();
		return {x: Math.ceil(box.left) + 2, y: Math.floor(box.top + scrollY) - 6, width: 200, height: 4, scale: 1}`, &strip)

	var taken struct{ Data []byte }
	w.cdp("Page.captureScreenshot", map[string]any{"format": "png", "clip": strip}, &taken)
	picture, err := png.Decode(bytes.NewReader(taken.Data))
	if err != nil {
		w.t.Fatal(err)
	}

	for y := range picture.Bounds().Dy() {
		for x := range picture.Bounds().Dx() {
			if picture.At(x, y) != picture.At(0, 0) {
				w.t.Errorf("%s draws above itself, at %v", selector, strip)
				return
			}
		}
	}
}
