package treetest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// testFolders have no code of the product.
var testFolders = []string{"e2e/", "internal/testkit/"}

// Without this test, the limits of TestSizes could be met by packing several decisions into one line.
func TestOneAssignmentToALine(t *testing.T) {
	for _, s := range sources(t) {
		onlyForTests := slices.ContainsFunc(testFolders, func(folder string) bool { return strings.HasPrefix(s.path, folder) })
		if onlyForTests || s.isTest() {
			continue
		}

		for n := range ast.Preorder(s.file) {
			if assignsSeveralValues(n) {
				t.Errorf("%s:%d: give each of these assignments its own line", s.path, s.line(n.Pos()))
			}
			if hidesAssignment(n) {
				t.Errorf("%s:%d: give the assignment before the semicolon its own line", s.path, s.line(n.Pos()))
			}
		}
	}
}

// assignsSeveralValues reports whether n is an assignment or a declaration with several expressions on its right, and no swap.
func assignsSeveralValues(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.ValueSpec:
		return len(n.Values) > 1
	case *ast.AssignStmt:
		isSwap := n.Tok == token.ASSIGN && slices.Equal(sortedTexts(n.Lhs), sortedTexts(n.Rhs))
		return len(n.Rhs) > 1 && !isSwap
	}
	return false
}

func sortedTexts(expressions []ast.Expr) []string {
	var texts []string
	for _, e := range expressions {
		texts = append(texts, types.ExprString(e))
	}
	slices.Sort(texts)
	return texts
}

// hidesAssignment reports whether n is an if or a switch that begins with an assignment, and tests none of the assigned variables.
// Fields and elements do not count as variables, because a reader does not expect a condition to change them.
func hidesAssignment(n ast.Node) bool {
	first, tested := headOf(n)
	assignment, ok := first.(*ast.AssignStmt)
	if !ok {
		return false
	}

	for _, left := range assignment.Lhs {
		variable, ok := left.(*ast.Ident)
		if ok && slices.ContainsFunc(tested, func(n ast.Node) bool { return usesVariable(n, variable.Name) }) {
			return false
		}
	}
	return true
}

// headOf returns the statement with which an if or a switch begins, and what the if or the switch tests.
func headOf(n ast.Node) (first ast.Stmt, tested []ast.Node) {
	switch n := n.(type) {
	case *ast.IfStmt:
		return n.Init, []ast.Node{n.Cond}
	case *ast.TypeSwitchStmt:
		return n.Init, []ast.Node{n.Assign}
	case *ast.SwitchStmt:
		if n.Tag != nil {
			tested = append(tested, n.Tag)
		}
		for _, clause := range n.Body.List {
			for _, e := range clause.(*ast.CaseClause).List {
				tested = append(tested, e)
			}
		}
		return n.Init, tested
	}
	return nil, nil
}

func usesVariable(n ast.Node, name string) bool {
	fields := make(map[*ast.Ident]bool)
	for n := range ast.Preorder(n) {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			fields[n.Sel] = true
		case *ast.Ident:
			if n.Name == name && !fields[n] {
				return true
			}
		}
	}
	return false
}

func TestPackedAssignmentsAreFound(t *testing.T) {
	for text, want := range map[string]bool{
		"a, b = x, y":                      true,
		"a, b := b, a":                     true,
		"a, b = b, nil":                    true,
		"const a, b = 1, 2":                true,
		"for i, n := 0, f(); i < n; {}":    true,
		"if x.f = g(); other {}":           true,
		"if x.f = g(); x.f > 0 {}":         true,
		"if n := g(); x.n > 0 {}":          true,
		"if ok {} else if n = g(); ok {}":  true,
		"switch n = g(); { case other: }":  true,
		"switch n := g(); v.(type) {}":     true,
		"a, b = f()":                       false,
		"s[i], s[j] = s[j], s[i]":          false,
		"var a, b int":                     false,
		"if err := f(); err != nil {}":     false,
		"if x.f, err = g(); err != nil {}": false,
		"switch n := g(); n {}":            false,
		"switch n := g(); { case n > 0: }": false,
		"for i := 0; other; i++ {}":        false,
	} {
		function, err := parser.ParseExpr("func() {" + text + "}")
		if err != nil {
			t.Fatal(err)
		}

		nodes := slices.Collect(ast.Preorder(function))
		got := slices.ContainsFunc(nodes, assignsSeveralValues) || slices.ContainsFunc(nodes, hidesAssignment)
		if got != want {
			t.Errorf("%s: found is %t, want %t", text, got, want)
		}
	}
}
