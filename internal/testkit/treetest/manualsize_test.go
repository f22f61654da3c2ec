package treetest

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var codeBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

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
