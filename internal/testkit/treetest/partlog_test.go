package treetest

import (
	"go/ast"
	"go/token"
	"path"
	"slices"
	"strings"
	"testing"
)

// ofClients are the files that handle producer ids and sequences that are not the applier's.
var ofClients = []string{
	"fsm/partition.go", "fsm/statepartition.go", // the table of clients' producers
	"proxy/server/produce_refused.go",                                                                                // tells that table of refused batches
	"internal/broker/examine/examine.go", "internal/broker/examine/transactions.go", "internal/broker/lastvalues.go", // write to a scratch topic
	"internal/groups/offsetslog/encode.go", // its batches are in no log, and have no producer
	"internal/replica/saved/produce.go",    // produces as a client does
	"internal/groups/deadletter/letter.go", // so do dead letters
	"internal/segment/producers.go",        // Kafka's own state of any producer
	"internal/segment/staging/selftest.go", // loads a scratch topic
}

// TestOnlyPartlogKnowsTheLog holds the hash, the applier's producer id and the arithmetic of its
// sequence in one package. A second copy would quarantine healthy partitions when the rule changes.
func TestOnlyPartlogKnowsTheLog(t *testing.T) {
	seen := 0
	for _, s := range sources(t) {
		dir := path.Dir(s.path)
		if s.isTest() || dir == "kafkawire" || !isProduct(dir) {
			continue
		}
		for n := range ast.Preorder(s.file) {
			what, ofAnyProducer := logKnowledge(n)
			switch {
			case what == "":
			case dir == "fsm/partlog":
				seen++
			case !ofAnyProducer || !slices.Contains(ofClients, s.path):
				t.Errorf("%s:%d: %s belongs in fsm/partlog", s.path, s.line(n.Pos()), what)
			}
		}
	}
	if seen < 10 {
		t.Errorf("only %d such places were found in fsm/partlog itself", seen)
	}
}

// isProduct leaves out what plays a client or a broker.
func isProduct(dir string) bool {
	return !slices.ContainsFunc([]string{"e2e", "internal/demo/embedded", "internal/testkit/weakbroker", "internal/testkit/clustertest", "internal/testkit/samples"},
		func(other string) bool { return strings.HasPrefix(dir, other) })
}

// logKnowledge names what a node knows of the log's rule, "" if nothing.
func logKnowledge(n ast.Node) (what string, ofAnyProducer bool) {
	switch n := n.(type) {
	case *ast.BasicLit:
		if n.Value == "0xff51afd7ed558ccd" {
			return "the hash", false
		}
	case *ast.SelectorExpr:
		switch pkg, name := lastName(n.X), n.Sel.Name; {
		case pkg == "partlog" && name == "ProducerID":
			return "the applier's producer id", false
		case pkg == "kafkawire" && (strings.HasPrefix(name, "Stamp") || name == "AppendFiller" || name == "AppendBatch"):
			return "giving a batch an identity", true
		case name == "BaseSequence" || name == "ProducerEpoch" && lastName(n.X) == "b":
			return "reading a batch's identity", true
		}
	case *ast.BinaryExpr:
		if n.Op == token.SHL && lastName(n.Y) == "61" {
			return "the range of the appliers' producer ids", true
		}
		if n.Op.Precedence() >= token.ADD.Precedence() && (isOfTheLog(n.X) || isOfTheLog(n.Y)) {
			return "arithmetic of the sequence or the hash", false
		}
	case *ast.AssignStmt:
		if n.Tok != token.ASSIGN && n.Tok != token.DEFINE && isOfTheLog(n.Lhs[0]) {
			return "arithmetic of the sequence or the hash", false
		}
	case *ast.IncDecStmt:
		if isOfTheLog(n.X) {
			return "arithmetic of the sequence or the hash", false
		}
	}
	return "", false
}

func isOfTheLog(e ast.Expr) bool { return lastName(e) == "Sequence" || lastName(e) == "Hash" }

// lastName returns the name or number that an expression ends in, through a conversion.
func lastName(e ast.Expr) string {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return e.Name
	case *ast.BasicLit:
		return e.Value
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.CallExpr:
		if len(e.Args) == 1 && strings.Contains(lastName(e.Fun), "int") {
			return lastName(e.Args[0])
		}
	}
	return ""
}
