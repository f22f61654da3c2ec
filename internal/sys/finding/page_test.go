package finding

import (
	"flag"
	"fmt"
	"os"
	"path"
	"strings"
	"testing"
)

var writePage = flag.Bool("write-page", false, "write the manual's table of kinds")

const (
	kindsPage = "../../../docs/reference/findings.md"
	opening   = `# Findings

<!-- make docs writes this page from internal/sys/finding. -->

` + "`lockstep status`" + ` reports what needs attention as [findings](../operating/status.md#what-is-wrong-and-what-next). Scripts find them in [its JSON](status-json.md#findings). A kind keeps its name and meaning in later releases, which may add kinds.

The level is the usual one. A finding may have another, and a more exact page.
`
)

func TestKindsPage(t *testing.T) {
	var page strings.Builder
	page.WriteString(opening)
	for _, s := range Sections() {
		fmt.Fprintf(&page, "\n## %s\n\n| Kind | Level | Meaning |\n|---|---|---|\n", s.Title)
		for _, d := range s.Kinds {
			link := path.Join("..", strings.TrimPrefix(d.Page, "docs/"))
			fmt.Fprintf(&page, "| [`%s`](%s) | %s | %s |\n", d.Kind, link, d.Level, d.Meaning)
		}
	}

	if *writePage {
		if err := os.WriteFile(kindsPage, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if has, err := os.ReadFile(kindsPage); err != nil || string(has) != page.String() {
		t.Errorf("%s lacks kinds, or describes them otherwise: run make docs (%v)", kindsPage, err)
	}
}
