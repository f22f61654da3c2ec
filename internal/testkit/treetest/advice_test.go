package treetest

import (
	"go/ast"
	"go/token"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	// empties finds the verb, and not "an empty broker".
	empties = regexp.MustCompile(`(?i)\b(empty|wipe|erase)\s+(it\b|both\b|another\b|` +
		`(its|the|this|that)\s+(node's\s+)?\W?(broker|data_dir|disks?|node|wrong one)\b|data_dir\s+and\s+the\s+broker)|kubectl delete pvc`)
	afterAcceptance = regexp.MustCompile(`(?i)\bonce [\w ]+ is accepted`)
)

// Status tolerates a failure while a broker is down and empty, and verify calls two brokers of three identical.
func TestRunbooksAreDoneOnlyWhenHealthy(t *testing.T) {
	done, found := regexp.MustCompile(`You are done when[^*\n]*`), 0
	for name, text := range pages(t) {
		for _, sentence := range done.FindAllString(text, -1) {
			found++
			if !strings.Contains(sentence, "`healthy`") {
				t.Errorf("%s says %q: have the reader wait for `healthy`", name, sentence)
			}
		}
	}

	if found == 0 {
		t.Error("no runbook says when it is done")
	}
}

// A broker may have the only copy. Only an accepted replacement shows that the others have everything.
func TestNoAdviceEmptiesTheOnlyCopy(t *testing.T) {
	for _, s := range sources(t) {
		if s.isTest() || strings.HasPrefix(s.path, "e2e/") {
			continue
		}
		for n := range ast.Preorder(s.file) {
			text, is := n.(*ast.BasicLit)
			if !is || text.Kind != token.STRING || !empties.MatchString(text.Value) {
				continue
			}
			if path.Dir(s.path) != "internal/sys/advice" || !afterAcceptance.MatchString(text.Value) {
				t.Errorf("%s:%d advises %q: use package advice, or have the data moved aside", s.path, s.line(text.Pos()), empties.FindString(text.Value))
			}
		}
	}
	for name, text := range pages(t) {
		for section := range strings.SplitSeq(text, "\n## ") {
			if found := empties.FindString(section); found != "" && !afterAcceptance.MatchString(section) {
				t.Errorf("%s advises %q, and not only once the replacement is accepted", name, found)
			}
		}
	}
}
