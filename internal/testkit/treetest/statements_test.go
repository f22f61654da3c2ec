package treetest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"testing"
)

// "if bar.Done(); err != nil" reads as if Done had failed.
func TestNoStatementHidesBeforeACondition(t *testing.T) {
	for _, s := range sources(t) {
		for n := range ast.Preorder(s.file) {
			if hidesStatement(n) {
				t.Errorf("%s:%d: give the statement before the semicolon its own line", s.path, s.line(n.Pos()))
			}
		}
	}
}

// hidesStatement reports whether n is an if, switch or for that begins with anything but a plain assignment.
func hidesStatement(n ast.Node) bool {
	var first ast.Stmt
	switch n := n.(type) {
	case *ast.IfStmt:
		first = n.Init
	case *ast.SwitchStmt:
		first = n.Init
	case *ast.TypeSwitchStmt:
		first = n.Init
	case *ast.ForStmt:
		first = n.Init
	}

	if assignment, ok := first.(*ast.AssignStmt); ok {
		return assignment.Tok != token.DEFINE && assignment.Tok != token.ASSIGN
	}
	return first != nil
}

func TestHiddenStatementsAreFound(t *testing.T) {
	for text, want := range map[string]bool{
		"if f(); ok {}":                  true,
		"if ok {} else if n++; n > 1 {}": true,
		"if <-done; ok {}":               true,
		"switch n += 2; n {}":            true,
		"switch f(); v.(type) {}":        true,
		"for f(); ok; f() {}":            true,
		"if f() {}":                      false,
		"if err = f(); err != nil {}":    false,
		"for i := 0; i < n; i++ {}":      false,
	} {
		function, err := parser.ParseExpr("func() {" + text + "}")
		if err != nil {
			t.Fatal(err)
		}

		got := slices.ContainsFunc(slices.Collect(ast.Preorder(function)), hidesStatement)
		if got != want {
			t.Errorf("%s: hidden is %t, want %t", text, got, want)
		}
	}
}
