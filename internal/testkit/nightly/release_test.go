package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A new promise, way to install or release needs a step.
func TestReleaseCoversTheManual(t *testing.T) {
	if _, err := forRelease(realTable(t)); err != nil {
		t.Fatal(err)
	}
	find := func(page, section, item string) (all []string) {
		text, err := os.ReadFile(root + "/" + page)
		for _, m := range regexp.MustCompile("(?m)"+item).FindAllStringSubmatch(regexp.MustCompile("(?s)"+section).FindString(string(text)), -1) {
			all = append(all, m[1])
		}
		if len(all) < 4 {
			t.Fatalf("%s has only %q: %v", page, all, err)
		}
		return all
	}
	needed := slices.Concat(
		find("docs/applications/guarantees.md", `\n## Promised\n.*?\n## `, `^- (.*)`),
		find("docs/start/install.md", `\n\| Way .*?\n\n`, `^\| \[(.*?)\]`),
		find("docs/reference/older-releases.md", `.*`, `^## (.*)`))
	var shown []string
	for _, r := range releaseSteps {
		shown = append(shown, r.shows...)
	}
	for _, need := range needed {
		if !slices.ContainsFunc(shown, func(s string) bool { return strings.HasPrefix(need, s) }) {
			t.Errorf("no step of a release shows %q", need)
		}
	}
	for _, s := range shown {
		if !slices.ContainsFunc(needed, func(need string) bool { return strings.HasPrefix(need, s) }) {
			t.Errorf("a step shows %q, which the manual does not have", s)
		}
	}
}
