package treetest

import (
	"go/build"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// setting returns the words of the one group that a pattern finds in a file.
func setting(t *testing.T, file, pattern string) []string {
	t.Helper()
	text, err := fs.ReadFile(root, file)
	m := regexp.MustCompile("(?m)" + pattern).FindSubmatch(text)
	if m == nil {
		t.Fatalf("%s has no line that matches %s: %v", file, pattern, err)
	}
	return strings.Fields(strings.ReplaceAll(string(m[1]), ",", " "))
}

func (s source) isBuiltFor(system string, tags []string) bool {
	context := build.Context{GOOS: system, GOARCH: "amd64", Compiler: "gc", BuildTags: tags, ReleaseTags: build.Default.ReleaseTags}
	context.OpenFile = func(name string) (io.ReadCloser, error) { return root.Open(name) }
	matches, err := context.MatchFile(path.Dir(s.path), path.Base(s.path))
	return matches && err == nil
}

func TestEveryBuildTagIsLinted(t *testing.T) {
	tags := setting(t, ".golangci.yml", `^  build-tags: \[(.*)\]`)
	otherSystem := setting(t, ".ci/lint-variants", `^system=(.*)`)[0]
	otherTags := setting(t, ".ci/lint-variants", `^tags=(.*)`)
	for _, s := range sources(t) {
		if !s.isBuiltFor("linux", tags) && (s.isTest() || !s.isBuiltFor(otherSystem, otherTags)) {
			t.Errorf("make lint leaves out %s: add its build tag to .golangci.yml or .ci/lint-variants", s.path)
		}
	}
}

func TestEveryModuleIsLinted(t *testing.T) {
	linted := setting(t, "Makefile", `^OTHER_MODULES +:= (.*)`)
	for _, s := range sources(t) {
		file := path.Join(path.Dir(s.path), "go.mod")
		if _, err := os.Stat(path.Join("../../..", file)); err != nil || file == "go.mod" {
			continue
		}
		if !slices.Contains(linted, path.Dir(file)) {
			t.Errorf("make lint leaves out the module %s: add it to OTHER_MODULES in the Makefile", path.Dir(file))
		}
	}
}
