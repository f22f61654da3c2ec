package treetest

import (
	"cmp"
	"go/ast"
	"go/scanner"
	"go/token"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// Neither blank lines nor comments count. Test files count for maxFile and maxFields only.
const (
	maxPackage  = 7000
	maxFile     = 400
	maxFunction = 60
	maxFields   = 20
)

// TestSizes fails for a part that has outgrown its job. With -v it prints the five largest
// packages, and all that are within a fifth of their limit.
func TestSizes(t *testing.T) {
	packages := make(map[string]int)
	all := sources(t)
	structs := structsOf(all)
	for _, s := range all {
		lines := linesOfCode(s.text)
		if lines > maxFile {
			t.Errorf("%s has %d lines of code, above %d: split it", s.path, lines, maxFile)
		}
		if !s.isTest() {
			packages[path.Dir(s.path)] += lines
		}
		for n := range ast.Preorder(s.file) {
			s.checkSize(t, n, structs[path.Dir(s.path)])
		}
	}
	total := 0
	bySize := slices.SortedFunc(maps.Keys(packages), func(a, b string) int { return cmp.Or(packages[b]-packages[a], cmp.Compare(a, b)) })
	for i, name := range bySize {
		lines := packages[name]
		total += lines
		switch {
		case lines > maxPackage:
			t.Errorf("package %s has %d lines of code, above %d: split it", name, lines, maxPackage)
		case lines > maxPackage*4/5:
			t.Logf("package %s has %d lines of code, within a fifth of its limit of %d", name, lines, maxPackage)
		case i < 5:
			t.Logf("package %s has %d lines of code", name, lines)
		}
	}
	t.Logf("%d lines of code outside test files", total)
}

func (s source) checkSize(t *testing.T, n ast.Node, structs map[string]*ast.StructType) {
	switch n := n.(type) {
	case *ast.FuncDecl:
		if s.isTest() {
			return
		}

		file := s.fset.File(n.Pos())
		lines := linesOfCode(s.text[file.Offset(n.Pos()):file.Offset(n.End())])
		if lines > maxFunction {
			t.Errorf("%s: %s has %d lines of code, above %d: split it", s.path, n.Name, lines, maxFunction)
		}
	case *ast.StructType:
		if fields := countFields(n, structs); fields > maxFields && !isMessage(n) {
			t.Errorf("%s:%d: the struct has %d fields, above %d: split it", s.path, s.line(n.Pos()), fields, maxFields)
		}
	}
}

// linesOfCode counts the lines that have more than white space and comments.
func linesOfCode(text []byte) int {
	file := token.NewFileSet().AddFile("", -1, len(text))
	var s scanner.Scanner
	s.Init(file, text, nil, 0)

	lines := make(map[int]bool)
	for {
		pos, tok, literal := s.Scan()
		if tok == token.EOF {
			return len(lines)
		}

		first := file.Line(pos)
		for i, line := range strings.Split(literal, "\n") { // a raw string may have several
			if i == 0 || strings.TrimSpace(line) != "" {
				lines[first+i] = true
			}
		}
	}
}

func TestBlankLinesAndCommentsDoNotCount(t *testing.T) {
	for text, want := range map[string]int{
		"":                              0,
		"a()\n\n\t\nb()\n":              2,
		"// why\na() // why\n// why":    1,
		"/* why\nand how */\na()":       1,
		"a() /* why\nand\nhow */\n":     1,
		"a() /* why\nand\nhow */ b()":   2,
		"if a {\n\tb()\n}\n":            3,
		"a := `one\n// two\n\nthree`\n": 3,
	} {
		if got := linesOfCode([]byte(text)); got != want {
			t.Errorf("%q has %d lines of code, want %d", text, got, want)
		}
	}
}

// isMessage says whether a struct is sent or stored as JSON or YAML. Its fields are a released format, and a
// limit would only move data to where it does not belong.
func isMessage(st *ast.StructType) bool {
	return slices.ContainsFunc(st.Fields.List, func(f *ast.Field) bool {
		return f.Tag != nil && (strings.Contains(f.Tag.Value, "json:") || strings.Contains(f.Tag.Value, "yaml:"))
	})
}

// structsOf returns the named structs by directory.
func structsOf(all []source) map[string]map[string]*ast.StructType {
	dirs := make(map[string]map[string]*ast.StructType)
	for _, s := range all {
		dir := path.Dir(s.path)
		if dirs[dir] == nil {
			dirs[dir] = make(map[string]*ast.StructType)
		}
		for n := range ast.Preorder(s.file) {
			if spec, ok := n.(*ast.TypeSpec); ok {
				if st, ok := spec.Type.(*ast.StructType); ok {
					dirs[dir][spec.Name.Name] = st
				}
			}
		}
	}
	return dirs
}

// countFields counts an embedded struct of the same package by its own fields. A pointer, and a
// type of another package, is one.
func countFields(st *ast.StructType, structs map[string]*ast.StructType) int {
	n := st.Fields.NumFields()
	for _, f := range st.Fields.List {
		if name, ok := f.Type.(*ast.Ident); ok && f.Names == nil && structs[name.Name] != nil {
			n += countFields(structs[name.Name], structs) - 1
		}
	}
	return n
}
