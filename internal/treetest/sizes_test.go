package treetest

import (
	"go/ast"
	"path"
	"testing"
)

// Lines count with comments and empty lines. Test files count for maxFile and maxFields only.
const (
	maxPackage  = 7000
	maxFile     = 400
	maxFunction = 60
	maxFields   = 20
)

// TestSizes fails for a part that has outgrown its job. With -v it prints the lines of the tree.
func TestSizes(t *testing.T) {
	packages := make(map[string]int)
	for _, s := range sources(t) {
		lines := s.fset.File(s.file.Pos()).LineCount()
		if lines > maxFile {
			t.Errorf("%s has %d lines, above %d: split it", s.path, lines, maxFile)
		}
		if !s.isTest() {
			packages[path.Dir(s.path)] += lines
		}
		for n := range ast.Preorder(s.file) {
			s.checkSize(t, n)
		}
	}
	total, largest := 0, ""
	for name, lines := range packages {
		if lines > maxPackage {
			t.Errorf("package %s has %d lines, above %d: split it", name, lines, maxPackage)
		}
		if total += lines; lines > packages[largest] {
			largest = name
		}
	}
	t.Logf("%d lines outside test files; the largest package is %s, with %d", total, largest, packages[largest])
}

func (s source) checkSize(t *testing.T, n ast.Node) {
	switch n := n.(type) {
	case *ast.FuncDecl:
		if lines := s.line(n.End()) - s.line(n.Pos()) + 1; lines > maxFunction && !s.isTest() {
			t.Errorf("%s: %s has %d lines, above %d: split it", s.path, n.Name, lines, maxFunction)
		}
	case *ast.StructType:
		if fields := n.Fields.NumFields(); fields > maxFields {
			t.Errorf("%s:%d: the struct has %d fields, above %d: split it", s.path, s.line(n.Pos()), fields, maxFields)
		}
	}
}
