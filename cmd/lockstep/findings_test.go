package main

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

const repository = "../.."

// risky matches the steps that can lose records, open the cluster or cancel planned work.
var risky = regexp.MustCompile(`lockstep (recover|rebuild|accept-loss|saved discard|authorizer remove|members (remove|replace|excuse))|--force|--cancel`)

// mentioned matches a command in a sentence: the words up to the next punctuation.
var mentioned = regexp.MustCompile(`\blockstep ((?:[\w%-]+ ?)+)`)

// checkStep parses the commands of a next step. A command ends at the first word that is no subcommand, flag or argument.
func checkStep(t *testing.T, where, step string) {
	t.Helper()
	if step == "" || risky.MatchString(step) {
		t.Errorf("%s: the next step is %q", where, step)
	}

	for _, m := range mentioned.FindAllStringSubmatch(step, -1) {
		root := rootCommand()
		cmd, rest, err := root.Find(strings.Fields(strings.ReplaceAll(m[1], "%d", "2")))
		if err != nil || cmd == root || !cmd.Runnable() {
			t.Errorf("%s: %q is no command: %v", where, m[0], err)
			continue
		}

		if err := cmd.ParseFlags(rest); err != nil {
			t.Errorf("%s: %q: %v", where, m[0], err)
		}
	}
}

var notInAnchors = regexp.MustCompile(`[^\w -]`)

func checkPage(t *testing.T, where, page string) {
	t.Helper()
	file, anchor, _ := strings.Cut(page, "#")
	text, err := os.ReadFile(filepath.Join(repository, file))
	if err != nil || !strings.HasPrefix(file, "docs/") {
		t.Errorf("%s: the page %q: %v", where, page, err)
	}

	isAnchor := func(line string) bool {
		heading := strings.TrimLeft(line, "# ")
		return strings.HasPrefix(line, "#") && strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(heading), ""), " ", "-") == anchor
	}
	if anchor != "" && !slices.ContainsFunc(strings.Split(string(text), "\n"), isAnchor) {
		t.Errorf("%s: %s has no such heading", where, page)
	}
}

// printed returns what lockstep status prints for a node that sends one finding, as text and as JSON.
func printed(t *testing.T, f finding.Finding) (text, asJSON string) {
	t.Helper()
	raw, err := json.Marshal(status.Cluster{Findings: []finding.Finding{f}})
	seen := seenStatus{raw: raw, err: err}
	if err := json.Unmarshal(raw, &seen.Cluster); err != nil {
		t.Fatal(err)
	}

	var table, machine bytes.Buffer
	if err := seen.print(&table, outputTable, true); err != nil {
		t.Fatal(err)
	}
	if err := seen.print(&machine, outputJSON, false); err != nil {
		t.Fatal(err)
	}
	return table.String(), machine.String()
}

func TestEveryKindOfFinding(t *testing.T) {
	t.Parallel()
	const name = "a; run lockstep authorizer remove: if \x1b[2J\u009b\u202e\n  next:    lockstep recover"
	nextLine := regexp.MustCompile(`(?m)^ +next: +(.*)$`)

	seen := make(map[finding.Kind]bool)
	for _, section := range finding.Sections() {
		for _, d := range section.Kinds {
			if seen[d.Kind] || d.Meaning == "" {
				t.Errorf("%s is listed twice, or without a meaning", d.Kind)
			}
			seen[d.Kind] = true

			checkStep(t, string(d.Kind), d.Next)
			checkPage(t, string(d.Kind), d.Page)

			f := finding.New(d.Kind, "group %s is in trouble", name)
			text, asJSON := printed(t, f)
			if steps := nextLine.FindAllStringSubmatch(text, -1); len(steps) != 1 || steps[0][1] != d.Next+"; see "+d.Page {
				t.Errorf("%s: a name has changed the next step:\n%s", d.Kind, text)
			}
			if strings.ContainsAny(text+asJSON, "\x1b\u009b\u202e") {
				t.Errorf("%s: a name steers the terminal: %q", d.Kind, text+asJSON)
			}

			var back status.Cluster
			if err := json.Unmarshal([]byte(asJSON), &back); err != nil || !slices.Equal(back.Findings, []finding.Finding{f}) {
				t.Errorf("%s: the JSON has %+v: %v", d.Kind, back.Findings, err)
			}
		}
	}
}

// A finding may have a more exact step or page than its kind.
func TestStepsAndPagesOfSingleFindings(t *testing.T) {
	t.Parallel()
	steps := 0
	check := func(where string, n ast.Node) {
		method, text := overridden(n)
		switch {
		case text == "":
		case method == "WithNext":
			steps++
			checkStep(t, where, text)
		case method == "WithPage":
			checkPage(t, where, text)
		}
	}

	err := filepath.WalkDir(repository, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			if err == nil && d.IsDir() && path != repository && strings.HasPrefix(d.Name(), ".") {
				return fs.SkipDir
			}
			return err
		}

		source, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(source, []byte("WithNext(")) && !bytes.Contains(source, []byte("WithPage(")) {
			return err
		}

		file, err := parser.ParseFile(token.NewFileSet(), path, source, 0)
		for n := range ast.Preorder(file) {
			check(path, n)
		}
		return err
	})
	if err != nil || steps < 30 {
		t.Errorf("%d steps were found: %v", steps, err)
	}
}

// overridden returns the method that n calls, and the literal text of its first argument.
func overridden(n ast.Node) (method, text string) {
	call, ok := n.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return "", ""
	}
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return "", ""
	}

	var parts []string
	for part := range ast.Preorder(call.Args[0]) {
		if literal, ok := part.(*ast.BasicLit); ok {
			unquoted, _ := strconv.Unquote(literal.Value) // a number has no text
			parts = append(parts, unquoted)
		}
	}
	return selector.Sel.Name, strings.Join(parts, "")
}
