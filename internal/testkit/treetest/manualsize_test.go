package treetest

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

const (
	maxPageWords = 2000
	maxCellWords = 50
)

var (
	// These are looked up and not read through, so they may be long.
	referencePage = regexp.MustCompile(`^(docs/(reference/|cli/|glossary\.md)|CHANGELOG\.md|e2e/protocol/differences\.md)`)
	codeBlock     = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
)

// countWords leaves out Markdown's own signs, such as the bars of a table.
func countWords(text string) (n int) {
	for field := range strings.FieldsSeq(text) {
		if strings.ContainsFunc(field, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) {
			n++
		}
	}
	return n
}

func TestManualPagesAreShort(t *testing.T) {
	for page, text := range pages(t) {
		n := countWords(text)
		if n > maxPageWords && !referencePage.MatchString(page) {
			t.Errorf("%s has %d words, want at most %d: give each task a page", page, n, maxPageWords)
		}
	}
}

func TestManualCellsAreShort(t *testing.T) {
	for page, text := range pages(t) {
		for line := range strings.Lines(codeBlock.ReplaceAllString(text, "")) {
			if !strings.HasPrefix(strings.TrimSpace(line), "|") {
				continue
			}
			for cell := range strings.SplitSeq(strings.ReplaceAll(line, `\|`, "/"), "|") {
				if n := countWords(cell); n > maxCellWords {
					t.Errorf("%s has a cell of %d words, want at most %d: write a list, or prose: %.60s…", page, n, maxCellWords, cell)
				}
			}
		}
	}
}

// A page that the index lacks is found by nobody. Architecture is the index of the internals.
func TestManualIndexHasEveryPage(t *testing.T) {
	all := pages(t)
	listed := []string{"docs/README.md"}
	for _, index := range []string{"docs/README.md", "docs/internals/architecture.md"} {
		for _, m := range link.FindAllStringSubmatch(all[index], -1) {
			listed = append(listed, path.Join(path.Dir(index), m[1]))
		}
	}
	for page := range all {
		if strings.HasPrefix(page, "docs/") && !strings.HasPrefix(page, "docs/cli/") && !slices.Contains(listed, page) {
			t.Errorf("docs/README.md does not link to %s", page)
		}
	}
}
