package main

import (
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lockstep/internal/testkit/mutant"
)

const root = "../../../.."

func realPatches(t *testing.T) []patch {
	t.Helper()
	patches, err := readPatches(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	return patches
}

var switchCall = regexp.MustCompile(`\bmutant\.(?:On|Replace)\b[^(]*\("([^"]*)"`)

func TestEveryMutantHasAPatch(t *testing.T) {
	var names []string
	for _, p := range realPatches(t) {
		names = append(names, p.name)
		if !slices.Contains(mutant.All(), p.name) {
			t.Errorf("%s.patch is in none of the lists of package mutant", p.name)
		}

		var switches []string
		for _, h := range p.hunks {
			for _, m := range switchCall.FindAllStringSubmatch(strings.Join(h.lines, "\n"), -1) {
				switches = append(switches, m[1])
			}
		}
		if !slices.Equal(slices.Compact(switches), []string{p.name}) {
			t.Errorf("%s.patch must put its bug behind its own switch, and no other", p.name)
		}
	}

	for _, name := range mutant.All() {
		if !slices.Contains(names, name) {
			t.Errorf("the mutant %s has no patch in %s", name, patchDir)
		}
	}
}

// Hunks are located in the original files, so patches that apply together also apply alone.
func TestEveryPatchApplies(t *testing.T) {
	if err := run(os.DirFS(root), t.TempDir()); err != nil {
		t.Error(err)
	}
}

// TestPatchedTreeCompiles checks the types of each patched package against the unpatched packages that it imports. Those are in
// the build cache already, whereas a build with the overlay would compile most of the product again.
func TestPatchedTreeCompiles(t *testing.T) {
	if testing.Short() {
		t.Skip("long: compiles the product, unless it is in the build cache")
	}

	patched, err := apply(os.DirFS(root), realPatches(t))
	if err != nil {
		t.Fatal(err)
	}

	fset, packages := token.NewFileSet(), make(map[string][]*ast.File)
	for name := range patched {
		if dir := path.Dir(name); packages[dir] == nil {
			packages[dir] = parsePackage(t, fset, dir, patched)
		}
	}

	exports := exportData(t, slices.Concat(slices.Collect(maps.Values(packages))...))
	config := types.Config{
		Importer: importer.ForCompiler(fset, "gc", func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) }),
		Error:    func(err error) { t.Errorf("with the patches of %s: %v", patchDir, err) },
	}
	for dir, files := range packages {
		_, _ = config.Check(dir, fset, files, nil) // config.Error has reported every error
	}
}

// parsePackage parses the files of a directory as they are with the patches.
func parsePackage(t *testing.T, fset *token.FileSet, dir string, patched map[string]string) (files []*ast.File) {
	t.Helper()
	pkg, err := build.ImportDir(path.Join(root, dir), 0)
	if err != nil {
		t.Fatal(err)
	}

	texts := maps.Clone(patched)
	maps.DeleteFunc(texts, func(name, _ string) bool { return path.Dir(name) != dir })
	for _, base := range pkg.GoFiles {
		if name := path.Join(dir, base); texts[name] == "" {
			text, err := os.ReadFile(path.Join(root, name))
			if err != nil {
				t.Fatal(err)
			}
			texts[name] = string(text)
		}
	}

	for name, text := range texts {
		file, err := parser.ParseFile(fset, name, text, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}

// exportData returns the compiler's output file for each package that the files import.
func exportData(t *testing.T, files []*ast.File) map[string]string {
	t.Helper()
	exports := make(map[string]string)
	for _, file := range files {
		for _, spec := range file.Imports {
			exports[strings.Trim(spec.Path.Value, `"`)] = ""
		}
	}

	var stderr strings.Builder
	cmd := exec.Command("go", slices.AppendSeq([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, maps.Keys(exports))...)
	cmd.Dir, cmd.Stderr = root, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, &stderr)
	}

	for line := range strings.Lines(string(out)) {
		name, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[name] = file
	}
	return exports
}
