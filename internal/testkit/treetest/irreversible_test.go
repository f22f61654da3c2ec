package treetest

import (
	"go/ast"
	"strings"
	"testing"
)

// Whoever adds a command must write down what it may destroy, and on whose word.
func TestEveryCommandSaysWhatItRestsOn(t *testing.T) {
	const page = "docs/internals/irreversible.md"
	text, commands := pages(t)[page], 0
	for _, s := range sources(t) {
		if s.path != "fsm/kinds.go" {
			continue
		}
		for n := range ast.Preorder(s.file) {
			if v, ok := n.(*ast.ValueSpec); ok && lastName(v.Type) == "Kind" {
				name := strings.TrimPrefix(v.Names[0].Name, "Kind")
				commands++
				if !strings.Contains(text, "`"+name+"`") {
					t.Errorf("%s does not list the command %s", page, name)
				}
			}
		}
	}
	if commands < 60 {
		t.Errorf("only %d commands were found", commands)
	}
}
