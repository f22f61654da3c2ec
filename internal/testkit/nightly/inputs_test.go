package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

const standInMakefile = `lint: ; @true
unit: ; : go test ./...
test-full: ; : go test -race ./...
kills: ; : go test -tags e2e \
  -run '^TestKills$$/$(ONLY)' ./e2e
`

const standInTests = `//go:build e2e

package e2e

import "math/rand"

func TestMain(m *testing.M) { start(1) }

// TestKills kills nodes.
func TestKills(t *testing.T) { fault{}.inject(2); rand.Int() }

func TestPage(t *testing.T) { follow("docs/start/install.md docs/reference/apis.md", 3); await("node 1 is behind") }

type fault struct{}

func (fault) String() string { return "kill" }

func follow(page string, n int) { run(4) }
`

const standInMessages = `package node

var errBusy = errors.New("the peer is busy")

var command = Command{Use: "run a node", Long: "Runs [one] node."}

func check(err error) error {
	log.Warn("node %d is behind, so wait for it", "cause", err)
	log.Info("the copy was identical at once")
	run("the tool of Kafka", fmt.Sprintf("retention=%d for a topic", 1))
	if strings.Contains(err.Error(), "ran dry") || err.Error() == "it is lost" {
		return errors.New("the pool ran dry today")
	}
	return fmt.Errorf("the disk of %s is full", name)
}
`

func TestChangeRepeatsOnlyWhatItCanAffect(t *testing.T) {
	if testing.Short() {
		t.Skip("long: runs a check after each of thirty changes")
	}
	g := newRig(t)
	files := map[string]string{
		"Makefile":                      standInMakefile,
		"node.go":                       "package node\n\n//go:embed a\nvar page string\n\n// limit is small.\nconst limit = 1\n",
		"node_test.go":                  "package node\n\nfunc TestNode(t *testing.T) { check(1) }\n",
		"e2e/all_test.go":               standInTests,
		"e2e/harness/h.go":              "package harness\n\nconst nodes = 3\n",
		"deploy/check":                  "#!/bin/sh\ntrue || grep -q identical\n",
		"messages.go":                   standInMessages,
		"fsm/apply.go":                  "package fsm\n\nfunc apply() error { return errors.New(\"the topic is gone\") }\n",
		"docs/start/install.md":         "# Guide\n\nStart it.\n\n```sh\nlockstep run\n```\n",
		"docs/reference/apis.md":        "Produce works.\n",
		"docs/reference/performance.md": "# 5 ms\n",
		"CHANGELOG.md":                  "## Unreleased\n",
		"testdata/old.json":             "{}",
	}
	for name, text := range files {
		g.change(name, text)
	}
	g.steps = []step{{"lint", minute, "", "make lint && echo lint >>'" + g.dir + "/begun'"}}
	g.add("unit", "make unit")
	g.steps = append(g.steps, step{"races", minute, "", "make test-full && echo races >>'" + g.dir + "/begun'"})
	g.add("kills", "make kills ONLY='a|b'")
	g.add("page", ": "+e2e(".", "TestPage"))
	g.add("script", "sh deploy/check")
	const all = "lint unit races kills page script"
	g.expect(g.release(time.Hour), all, "")

	for _, c := range []struct{ file, from, to, repeats string }{
		{"node.go", "is small.", "is small,\n// for a reason.", "lint"},
		{"e2e/all_test.go", "kills nodes", "kills brokers", "lint"},
		{"e2e/all_test.go", "inject(2)", "inject(5)", "lint kills"},
		{"e2e/all_test.go", `"kill"`, `"stop"`, "lint kills"},
		{"e2e/all_test.go", `math/rand`, `crypto/rand`, "lint kills"},
		{"e2e/all_test.go", "run(4)", "run(5)", "lint page"},
		{"e2e/all_test.go", "start(1)", "start(2)", "lint kills page"},
		{"node_test.go", "check(1)", "check(2)", "lint unit races"},
		{"testdata/old.json", "{}", "[]", "lint unit races"},
		{"docs/start/install.md", "Start", "Stop", "lint"},
		{"docs/start/install.md", "Guide", "Tutorial", "lint unit page script"},
		{"docs/start/install.md", "lockstep run", "lockstep demo", "lint unit page script"},
		{"docs/reference/apis.md", "works", "fails", "lint page"},
		{"docs/reference/performance.md", "5 ms", "4 ms", "lint"},
		{"CHANGELOG.md", "Unreleased", "2.0.0", "lint"},
		{"messages.go", "is full", "has no room", "lint"},
		{"messages.go", "Runs [one]", "Starts [one]", "lint"},
		{"messages.go", "so wait for it", "so you must wait", "lint"},
		{"messages.go", "is behind", "is late", "lint page"},
		{"messages.go", "was identical", "was equal", "lint unit script"},
		{"messages.go", "pool ran dry", "pool is empty", "lint unit kills page script"},
		{"messages.go", "of %s", "of %q", all},
		{"messages.go", "is busy", "is slow", all},
		{"messages.go", "run a node", "run the node", all},
		{"messages.go", "cause", "reason", all},
		{"messages.go", "the tool", "a tool", all},
		{"messages.go", "retention=", "segment=", all},
		{"messages.go", "it is lost", "it is gone", all},
		{"fsm/apply.go", "is gone", "is deleted", all},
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
