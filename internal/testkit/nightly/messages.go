package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	// A literal is a message only if one of these functions or fields gets it. Code may compare or run any other literal.
	messageCall  = regexp.MustCompile(`^(errors\.New|fmt\.(Errorf|[SF]print(f|ln)?)|\w*\.(Trace|Debug|Info|Warn|Error|\w+VarP?))$`)
	messageField = regexp.MustCompile(`^(Help|Message|Next|Summary)$`)
	helpField    = regexp.MustCompile(`^(Short|Long|Example)$`)

	// Keys, paths and commands have no such word. Templates, scripts, settings and patterns have such a character.
	englishWord   = regexp.MustCompile(`(?i)(^| )(a|an|the|is|are|was|has|have|no|not|cannot|must|of|to|for|with|from|and|or|its|this) `)
	codeCharacter = regexp.MustCompile("[][{}<>=$^|&*#`\\\\\t]")

	formatVerb = regexp.MustCompile(`%[-+# 0-9.*\[\]]*[a-zA-Z%]`)
)

// cutMessages returns a Go file in which each message for people is reduced to its format verbs, and those messages.
func cutMessages(source []byte) (rest []byte, messages []string) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "", source, parser.SkipObjectResolution)
	if err != nil {
		return source, nil
	}

	copied := 0
	ast.PreorderStack(file, nil, func(n ast.Node, parents []ast.Node) bool {
		literal, ok := n.(*ast.BasicLit)
		if !ok || literal.Kind != token.STRING {
			return true
		}
		if text := unquote(literal.Value); isMessage(text, parents) {
			verbs := strconv.Quote(strings.Join(formatVerb.FindAllString(text, -1), ""))
			rest = append(rest, source[copied:files.Position(literal.Pos()).Offset]...)
			rest = append(rest, verbs...)
			copied = files.Position(literal.End()).Offset
			messages = append(messages, text)
		}
		return true
	})
	return append(rest, source[copied:]...), messages
}

// isMessage judges a literal by its text, and by the syntax around it, whose innermost node comes last.
func isMessage(text string, parents []ast.Node) bool {
	isSentence := len(strings.Fields(text)) >= 3 && englishWord.MatchString(text) && !codeCharacter.MatchString(text)
	for _, parent := range slices.Backward(parents) {
		switch parent := parent.(type) {
		case *ast.BinaryExpr:
			if parent.Op != token.ADD {
				return false
			}
		case *ast.KeyValueExpr:
			key, ok := parent.Key.(*ast.Ident)
			return ok && (helpField.MatchString(key.Name) || isSentence && messageField.MatchString(key.Name))
		case *ast.CallExpr:
			// An error that is declared outside a function may be recognized by its text when a peer returns it.
			_, inFunction := parents[1].(*ast.FuncDecl)
			return isSentence && inFunction && messageCall.MatchString(calleeOf(parent))
		default:
			return false
		}
	}
	return false
}

// calleeOf returns "fmt.Errorf" for such a function, and ".Info" for a method whose receiver is more than a name.
func calleeOf(call *ast.CallExpr) string {
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	if receiver, ok := selector.X.(*ast.Ident); ok {
		return receiver.Name + "." + selector.Sel.Name
	}
	return "." + selector.Sel.Name
}

func unquote(literal string) string {
	text, err := strconv.Unquote(literal)
	if err != nil {
		return literal
	}
	return text
}
