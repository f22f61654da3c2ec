// Package treetest checks the source tree as a whole: the sizes of its parts, and that the manual
// names only what exists. It has tests only.
package treetest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
)

var root = os.DirFS("../../..")

// source is a parsed Go file.
type source struct {
	path string // from the root
	text []byte
	fset *token.FileSet
	file *ast.File
}

func (s source) isTest() bool { return strings.HasSuffix(s.path, "_test.go") }

func (s source) line(p token.Pos) int { return s.fset.Position(p).Line }

// sources returns every Go file, whatever its build tags. The tests share the syntax trees.
func sources(t *testing.T) []source {
	t.Helper()
	all, err := parsed()
	if err != nil || len(all) == 0 {
		t.Fatalf("%d Go files were read: %v", len(all), err)
	}
	return slices.Clone(all)
}

var parsed = sync.OnceValues(func() ([]source, error) {
	var all []source
	fset := token.NewFileSet()
	err := fs.WalkDir(root, ".", func(p string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case p == ".git" || p == ".cache" || p == "data" || p == "dist":
			if d.IsDir() {
				return fs.SkipDir
			}
		case path.Ext(p) == ".go":
			text, err := fs.ReadFile(root, p)
			if err != nil {
				return err
			}
			file, err := parser.ParseFile(fset, p, text, parser.SkipObjectResolution)
			all = append(all, source{p, text, fset, file})
			return err
		}
		return nil
	})
	return all, err
})
