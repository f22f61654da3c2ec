package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

const standInMakefile = `lint: ; @true
unit: ; : go test ./...
kills: ; : go test -tags e2e \
  -run '^TestKills$$/$(ONLY)' ./e2e
`

const standInTests = `//go:build e2e

package e2e

import "math/rand"

func TestMain(m *testing.M) { start(1) }

// TestKills kills nodes.
func TestKills(t *testing.T) { fault{}.inject(2); rand.Int() }

func TestPage(t *testing.T) { follow("guide.md", 3) }

type fault struct{}

func (fault) String() string { return "kill" }

func follow(page string, n int) { run(4) }
`

func TestChangeRepeatsOnlyWhatItCanAffect(t *testing.T) {
	g := newRig(t)
	files := map[string]string{
		"Makefile":          standInMakefile,
		"node.go":           "package node\n\n//go:embed a\nvar page string\n\n// limit is small.\nconst limit = 1\n",
		"node_test.go":      "package node\n\nfunc TestNode(t *testing.T) { check(1) }\n",
		"e2e/all_test.go":   standInTests,
		"e2e/harness/h.go":  "package harness\n\nconst nodes = 3\n",
		"guide.md":          "Start it.\n",
		"deploy/check":      "true\n",
		"testdata/old.json": "{}",
	}
	for name, text := range files {
		g.change(name, text)
	}
	g.steps = []step{{"lint", minute, "", "make lint && echo lint >>'" + g.dir + "/begun'"}}
	g.add("unit", "make unit")
	g.add("kills", "make kills ONLY='a|b'")
	g.add("page", ": "+e2e(".", "TestPage"))
	g.add("script", "sh deploy/check")
	const all = "lint unit kills page script"
	g.expect(g.release(time.Hour), all, "")

	for _, c := range []struct{ file, from, to, repeats string }{
		{"node.go", "is small.", "is small,\n// for a reason.", "lint"},
		{"e2e/all_test.go", "kills nodes", "kills brokers", "lint"},
		{"e2e/all_test.go", "inject(2)", "inject(5)", "lint kills"},
		{"e2e/all_test.go", `"kill"`, `"stop"`, "lint kills"},
		{"e2e/all_test.go", `math/rand`, `crypto/rand`, "lint kills"},
		{"e2e/all_test.go", "run(4)", "run(5)", "lint page"},
		{"e2e/all_test.go", "start(1)", "start(2)", "lint kills page"},
		{"node_test.go", "check(1)", "check(2)", "lint unit"},
		{"testdata/old.json", "{}", "[]", "lint unit"},
		{"guide.md", "Start", "Stop", "lint unit page script"},
		{"node.go", "limit = 1", "limit = 2", all},
		{"node.go", "embed a", "embed b", all},
		{"e2e/harness/h.go", "3", "5", all},
		{"deploy/check", "true", ":", all},
	} {
		t.Logf("%s: %s becomes %s", c.file, c.from, c.to)
		files[c.file] = strings.Replace(files[c.file], c.from, c.to, 1)
		g.change(c.file, files[c.file])
		r := g.release(time.Hour)
		if err := r.run(t.Context()); err != nil {
			t.Fatal(err)
		}
		repeated := slices.DeleteFunc(strings.Fields(all), func(name string) bool { return r.ran[name] == "" })
		if got := strings.Join(repeated, " "); got != c.repeats {
			t.Errorf("the steps %q are repeated, want %q", got, c.repeats)
		}
	}
}

// A step whose command is not understood would be repeated after every change of any test.
func TestEachStepOfAReleaseNamesItsTests(t *testing.T) {
	if testing.Short() {
		t.Skip("long: lets make expand every step")
	}
	steps, err := forRelease(realTable(t))
	if err != nil {
		t.Fatal(err)
	}

	tree := sources{root: root}
	if err := tree.read(); err != nil {
		t.Fatal(err)
	}
	for _, s := range steps {
		scope, err := tree.scopeOf(s)
		if err != nil || scope.e2eTests {
			t.Errorf("%s depends on all end-to-end tests: %v", s.name, err)
		}
		for _, run := range scope.runs {
			if !slices.ContainsFunc(reachable(tree.declarationsIn(run.folder), run.selected), func(d declaration) bool { return d.test != "" }) {
				t.Errorf("%s selects no test in %s with %s", s.name, run.folder, run.selected)
			}
		}
	}
}
