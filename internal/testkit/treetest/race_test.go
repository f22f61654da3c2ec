package treetest

import (
	"go/ast"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"
)

// make test-full runs some packages without the race detector. That is right only while neither they nor
// their tests start a goroutine.
func TestSequentialPackagesStartNoGoroutine(t *testing.T) {
	makefile, err := fs.ReadFile(root, "Makefile")
	list := regexp.MustCompile(`(?m)^SEQUENTIAL +:= (.*)$`).FindSubmatch(makefile)
	if err != nil || list == nil {
		t.Fatalf("the Makefile has no list SEQUENTIAL: %v", err)
	}
	all := sources(t)
	for pattern := range strings.FieldsSeq(string(list[1])) {
		dir, below := strings.CutSuffix(strings.TrimPrefix(pattern, "./"), "/...")
		for _, s := range all {
			if path.Dir(s.path) != dir && (!below || !strings.HasPrefix(s.path, dir+"/")) {
				continue
			}
			for n := range ast.Preorder(s.file) {
				if startsGoroutine(n) {
					t.Errorf("%s:%d starts a goroutine: take %s out of SEQUENTIAL in the Makefile", s.path, s.line(n.Pos()), pattern)
				}
			}
		}
	}
}

func startsGoroutine(n ast.Node) bool {
	if call, ok := n.(*ast.SelectorExpr); ok {
		return call.Sel.Name == "Go" || call.Sel.Name == "AfterFunc"
	}
	_, ok := n.(*ast.GoStmt)
	return ok
}
