package treetest

import (
	"regexp"
	"testing"

	"lockstep/internal/testkit/manualpage"
)

// rangeTable matches the table in the section "The range of the ratios".
var rangeTable = regexp.MustCompile(`(?m)^## The range of the ratios\n(?:[^|#\n].*\n|\n)*((?:\|.*\n)+)`)

// The ranges are kept by hand on the page on performance alone, so that the README cannot promise other figures.
func TestReadmePageHasTheRanges(t *testing.T) {
	const source = "docs/reference/performance.md"
	found := rangeTable.FindStringSubmatch(pages(t)[source])
	if found == nil {
		t.Fatalf("%s has no table under the heading \"The range of the ratios\"", source)
	}
	manualpage.Check(t, "../../../README.md", "\n"+found[1])
}
