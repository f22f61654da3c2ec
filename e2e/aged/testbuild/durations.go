package testbuild

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"time"
)

// maxElapsedMs repeats fsm.MaxElapsedMs, because e2e shares no code with the product.
const maxElapsedMs = 60_000

// onReplicatedClock names the durations that stay, because their clock is already faster.
var onReplicatedClock = []string{"OffsetsRetention", "forgetAfter", "idleAfter"}

var units = map[string]time.Duration{
	"time.Millisecond": time.Millisecond, "time.Second": time.Second, "time.Minute": time.Minute, "time.Hour": time.Hour,
}

// scaleDurations divides each product of numbers and a unit by Factor, if it is a minute or more. Line numbers stay.
func scaleDurations(name string, text []byte) ([]byte, error) {
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	var scaled []byte
	var copied token.Pos
	ast.Inspect(file, func(n ast.Node) bool {
		value, isDuration := product(n)
		if !isDuration || value < time.Minute {
			return !staysUnscaled(n)
		}

		from, to := n.Pos()-file.FileStart, n.End()-file.FileStart
		scaled = fmt.Appendf(scaled, "%s(%s / %d)", text[copied:from], text[from:to], Factor)
		copied = to
		return false
	})
	return append(scaled, text[copied:]...), nil
}

func staysUnscaled(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.ValueSpec:
		return slices.Contains(onReplicatedClock, n.Names[0].Name)
	case *ast.KeyValueExpr:
		key, ok := n.Key.(*ast.Ident)
		return ok && slices.Contains(onReplicatedClock, key.Name)
	case *ast.BinaryExpr: // a conversion from or to a unit
		_, isUnit := units[qualifiedName(n.Y)]
		return isUnit && (n.Op == token.MUL || n.Op == token.QUO)
	}
	return false
}

// product evaluates a product of constants. The value is 0 if one is not known.
func product(n ast.Node) (value time.Duration, isDuration bool) {
	switch n := n.(type) {
	case *ast.BasicLit:
		number, _ := strconv.ParseInt(n.Value, 0, 64)
		return time.Duration(number), false
	case *ast.BinaryExpr:
		if n.Op == token.MUL {
			x, xIsDuration := product(n.X)
			y, yIsDuration := product(n.Y)
			return x * y, xIsDuration || yIsDuration
		}
	}

	name := qualifiedName(n)
	if name == "fsm.MaxElapsedMs" { // the period of the loops that expire state
		return maxElapsedMs, false
	}
	value, isDuration = units[name]
	return value, isDuration
}

func qualifiedName(n ast.Node) string {
	if s, ok := n.(*ast.SelectorExpr); ok {
		if pkg, ok := s.X.(*ast.Ident); ok {
			return pkg.Name + "." + s.Sel.Name
		}
	}
	return ""
}
