// Package manualpage keeps the generated part of a page of the manual equal to the code. The text around that part is written by
// hand, in the page itself.
package manualpage

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
)

var writePage = flag.Bool("write-page", false, "write the generated parts of the manual's pages, as make docs does")

const (
	startMarker = "<!-- make docs writes from here -->\n"
	endMarker   = "\n<!-- to here -->\n"
)

// Generated returns the part of a page that is between the markers.
func Generated(t *testing.T, path string) string {
	t.Helper()
	_, generated, _ := split(t, path)
	return generated
}

// Check fails unless the page has want between its markers. With -write-page it updates the page instead.
func Check(t *testing.T, path, want string) {
	t.Helper()
	before, generated, after := split(t, path)
	if generated == want {
		return
	}
	if !*writePage {
		t.Fatalf("%s differs from the code: run make docs", path)
	}

	if err := os.WriteFile(path, []byte(before+startMarker+want+endMarker+after), 0o644); err != nil {
		t.Fatal(err)
	}
}

func split(t *testing.T, path string) (before, generated, after string) {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	before, rest, _ := strings.Cut(string(page), startMarker)
	generated, after, found := strings.Cut(rest, endMarker)
	if !found {
		t.Fatalf("%s needs the markers %q and %q", path, startMarker, endMarker)
	}
	return before, generated, after
}

// codeWord matches a span of code, a quoted keyword, a page's path, or a name such as raft.log_limit_bytes.
var codeWord = regexp.MustCompile("`[^`]+`" + `|"[a-z]+"|docs/[\w/-]+\.md|\b[a-z]+(?:[._][a-z]+)+\b`)

// Markdown turns a comment or a help text into one line of Markdown, with names and keywords set as code.
func Markdown(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	return codeWord.ReplaceAllStringFunc(text, func(word string) string {
		return "`" + strings.Trim(word, "`\"") + "`"
	})
}
