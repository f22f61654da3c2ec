package main

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lockstep/internal/testkit/mutant"
)

const root = "../../.."

func realTable(t *testing.T) []step {
	t.Helper()
	steps, err := table(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	return steps
}

func TestStepsAreDistinctAndShort(t *testing.T) {
	logs := map[string]bool{}
	for _, s := range slices.Concat(realTable(t), stepsOfReleases) {
		log := new(runner).logOf(s, "")
		if logs[log] || s.guess <= 0 || (s.guess > stepLimit && !slices.Contains([]string{testFull, realSize, soak}, s.name)) {
			t.Errorf("%s is there twice, or is expected to take %s", s.name, s.guess)
		}
		logs[log] = true
	}
}

func TestEveryMutantIsInAStep(t *testing.T) {
	steps := realTable(t)
	for _, name := range mutant.All() {
		if !slices.ContainsFunc(steps, func(s step) bool { return strings.Contains(s.command, "MUTANT="+name+" ") }) {
			t.Errorf("no step runs the mutant %s", name)
		}
	}
}

var makeTarget = regexp.MustCompile(`\bmake ([a-z-]+)`)

// The tests are found as the compiler finds them, and the commands as make expands them.
func TestEveryE2ETestIsInAStep(t *testing.T) {
	var commands string
	args := []string{"--dry-run"}
	for _, s := range slices.Concat(realTable(t), stepsOfReleases) {
		commands += s.command + "\n"
		if m := makeTarget.FindStringSubmatch(s.command); m != nil && !slices.Contains(args, m[1]) {
			args = append(args, m[1])
		}
	}
	cmd := exec.Command("make", args...)
	cmd.Dir, cmd.Env = root, slices.DeleteFunc(os.Environ(), narrowing.MatchString)
	expanded, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("make %s: %v: %s", args, err, expanded)
	}
	runs := e2eRun.FindAllStringSubmatch(commands+string(expanded), -1)
	tests := taggedTests(t)
	if len(tests) < 100 {
		t.Fatalf("only %d tests are found", len(tests))
	}
	selects := func(run []string, test e2eTest) bool {
		return run[2] == test.folder && regexp.MustCompile(run[1]).MatchString(test.name)
	}
	for _, test := range tests {
		if !slices.ContainsFunc(runs, func(run []string) bool { return selects(run, test) }) {
			t.Errorf("no step runs %s of %s", test.name, test.folder)
		}
	}
	// Go passes a run that selects no test.
	for _, run := range runs {
		if !slices.ContainsFunc(tests, func(test e2eTest) bool { return selects(run, test) }) {
			t.Errorf("%s selects no test", run[0])
		}
	}
	ci, err := os.ReadFile(root + "/.ci/run")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range regexp.MustCompile(`\bTest[A-Z]\w+`).FindAllString(string(ci), -1) {
		if !slices.Contains(tests, e2eTest{"e2e", name}) {
			t.Errorf(".ci/run names %s, which is not in e2e", name)
		}
	}
}

// taggedTests are the tests below e2e that make test leaves out.
func taggedTests(t *testing.T) (all []e2eTest) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(root), "e2e", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		if fast, err := build.Default.MatchFile(filepath.Split(filepath.Join(root, name))); fast || err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil && strings.HasPrefix(f.Name.Name, "Test") && f.Name.Name != "TestMain" {
				all = append(all, e2eTest{filepath.Dir(name), f.Name.Name})
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
