package controller

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"testing"
)

// The history of leader changes shows a reason long after it has ceased to hold. Each reason needs its own fault, so they are read
// from the source.
func TestReasonsForTransfersAreInThePastTense(t *testing.T) {
	t.Parallel()
	present := regexp.MustCompile(` (is|has|does|stops|leaves|reaches|quarantines|lags|takes)\b`)
	reasons := append(reasonLiterals(t, "balance.go"), reasonLiterals(t, "witness.go")...)
	if len(reasons) == 0 {
		t.Fatal("no reason was found")
	}

	for _, reason := range reasons {
		if present.MatchString(reason) {
			t.Errorf("%s is in the present tense", reason)
		}
	}
}

// reasonLiterals returns the literals in a file's calls of planned and unplanned, and in its functions that only word a reason.
func reasonLiterals(t *testing.T, name string) (all []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	for node := range ast.Preorder(file) {
		if !wordsAReason(node) {
			continue
		}
		for inner := range ast.Preorder(node) {
			if literal, ok := inner.(*ast.BasicLit); ok {
				all = append(all, literal.Value)
			}
		}
	}
	return all
}

func wordsAReason(node ast.Node) bool {
	switch node := node.(type) {
	case *ast.FuncDecl:
		return node.Name.Name == "whySlow" || node.Name.Name == "whyWithoutClients"
	case *ast.CallExpr:
		called, ok := node.Fun.(*ast.Ident)
		return ok && (called.Name == "planned" || called.Name == "unplanned")
	}
	return false
}
