package treetest

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var codeBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// hasMoved reports whether a page only forwards the readers whom an earlier release sends there.
func hasMoved(text string) bool { return strings.HasPrefix(text, "# This page has moved\n") }

// Nobody finds a page that is missing from the index.
func TestManualIndexHasEveryPage(t *testing.T) {
	const index = "docs/README.md"
	all, listed := pages(t), []string{index}
	for _, m := range link.FindAllStringSubmatch(all[index], -1) {
		listed = append(listed, path.Join(path.Dir(index), m[1]))
	}
	for page, text := range all {
		if strings.HasPrefix(page, "docs/") && !strings.HasPrefix(page, "docs/cli/") && !hasMoved(text) && !slices.Contains(listed, page) {
			t.Errorf("%s does not link to %s", index, page)
		}
	}
}

// Installed alert rules, configuration files and nodes of earlier releases go on naming their pages after an upgrade.
func TestPagesThatReleasesNameExist(t *testing.T) {
	list, err := fs.ReadFile(root, "internal/testkit/treetest/testdata/released-pages.txt")
	if err != nil || len(list) == 0 {
		t.Fatalf("read the list of pages: %v", err)
	}

	all := pages(t)
	for name := range strings.FieldsSeq(string(list)) {
		page, anchor, _ := strings.Cut(name, "#")
		if all[page] == "" || anchor != "" && !hasHeading(all[page], anchor) {
			t.Errorf("a release names %s: keep a page or a heading there that links to the new place", name)
		}
	}
}
