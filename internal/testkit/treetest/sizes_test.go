package treetest

import (
	"cmp"
	"go/ast"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// Lines count with comments and empty lines. Test files count for maxFile and maxFields only.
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
		lines := s.fset.File(s.file.Pos()).LineCount()
		if lines > maxFile {
			t.Errorf("%s has %d lines, above %d: split it", s.path, lines, maxFile)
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
			t.Errorf("package %s has %d lines, above %d: split it", name, lines, maxPackage)
		case lines > maxPackage*4/5:
			t.Logf("package %s has %d lines, within a fifth of its limit of %d", name, lines, maxPackage)
		case i < 5:
			t.Logf("package %s has %d lines", name, lines)
		}
	}
	t.Logf("%d lines outside test files", total)
}

func (s source) checkSize(t *testing.T, n ast.Node, structs map[string]*ast.StructType) {
	switch n := n.(type) {
	case *ast.FuncDecl:
		if lines := s.line(n.End()) - s.line(n.Pos()) + 1; lines > maxFunction && !s.isTest() {
			t.Errorf("%s: %s has %d lines, above %d: split it", s.path, n.Name, lines, maxFunction)
		}
	case *ast.StructType:
		if fields := countFields(n, structs); fields > maxFields && !isMessage(n) {
			t.Errorf("%s:%d: the struct has %d fields, above %d: split it", s.path, s.line(n.Pos()), fields, maxFields)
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
