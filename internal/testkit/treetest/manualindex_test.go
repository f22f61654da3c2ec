package treetest

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var codeBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// Nobody finds a page that is missing from the index.
func TestManualIndexHasEveryPage(t *testing.T) {
	const index = "docs/README.md"
	all, listed := pages(t), []string{index}
	for _, m := range link.FindAllStringSubmatch(all[index], -1) {
		listed = append(listed, path.Join(path.Dir(index), m[1]))
	}
	for page := range all {
		if strings.HasPrefix(page, "docs/") && !strings.HasPrefix(page, "docs/cli/") && !slices.Contains(listed, page) {
			t.Errorf("%s does not link to %s", index, page)
		}
	}
}
