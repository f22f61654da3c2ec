//go:build e2e

package e2e

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"

	"lockstep/e2e/harness"
)

func TestStatusPageKeepsTheFocusOnItsGroup(t *testing.T) {
	c, w := pageCluster(t, harness.ClusterOpts{})
	c.CreateTopic(c.Node(1), "orders", 1)
	end := fillTopic(t, c.Bootstrap(), "orders", 1, 1<<20)[0]
	const focused = `DOMAIN\app  2`
	leaveLag(t, c, focused, "orders", end-30)
	leaveLag(t, c, "billing", "orders", end-20)
	leaveLag(t, c, "shipping", "orders", end-10)

	w.visit("?view=groups&sort=Lag")
	w.waitMatch("#consumers", `app.* 30 .*billing.* 20 .*shipping.* 10 `)
	w.run(`document.querySelector("#consumers tbody a").focus()`, nil)

	for _, move := range []struct {
		lag   int64
		order string
	}{{0, "billing.*shipping.*app"}, {15, "billing.*app.*shipping"}, {30, "app.*billing.*shipping"}} {
		leaveLag(t, c, focused, "orders", end-move.lag)
		w.waitMatch("#consumers", move.order)

		var got string
		w.run(`return document.activeElement.innerText`, &got)
		if got != focused {
			t.Fatalf("in the order %s, the focus is on %.80q, want %q", move.order, got, focused)
		}
	}
}

// brokenNames returns the words of inline code that span two lines. A name that is longer than a phone's line may break after a
// dash, and anywhere unless it is in a table's column.
const brokenNames = `const broken = [];
	for (const code of document.querySelectorAll("article :not(pre) > code")) {
		const texts = document.createTreeWalker(code, NodeFilter.SHOW_TEXT);
		while (texts.nextNode()) {
			for (const word of texts.currentNode.data.matchAll(/[\w.-]+/g)) {
				const range = new Range();
				range.setStart(texts.currentNode, word.index);
				range.setEnd(texts.currentNode, word.index + word[0].length);
				const lines = new Set([...range.getClientRects()].map((box) => box.top)).size;
				const tooLong = /\S{33}/.test(code.textContent) && (!code.closest("table") || innerWidth <= 640 || word[0].includes("-"));
				if (lines > 1 && !tooLong) broken.push(word[0]);
			}
		}
	}
	if (document.documentElement.scrollWidth > innerWidth) broken.push("(the page is wider than the screen)");
	return broken`

func TestManualKeepsNamesWhole(t *testing.T) {
	_, w := pageCluster(t, harness.ClusterOpts{})
	pages, err := fs.Glob(os.DirFS("../docs"), "reference/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("the reference has the pages %q: %v", pages, err)
	}

	for _, page := range append(pages, "cli/lockstep_restore.md") {
		w.visit("docs/" + page)
		for _, width := range []int{phoneWidth, desktopWidth} {
			w.screen(width, false)
			var broken []string
			w.run(brokenNames, &broken)
			if len(broken) > 0 {
				t.Errorf("%s breaks %d names at %d px: %.200s", path.Base(page), len(broken), width, strings.Join(broken, " "))
			}
		}
	}

	w.visit("docs/reference/metrics.md")
	w.shot("manual-metrics")
	w.narrow("manual-metrics-phone")
}
