package treetest

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// importRule is an item of the list "Rules on imports" in a doc.go:
//
//	FILES [except FILES] [outside tests] must not import PACKAGES [except PACKAGES]: REASON
//
// Files are paths from the root, and packages are import paths. Each may contain *, and also stands for everything below it.
type importRule struct {
	files, exemptFiles  []string
	outsideTests        bool
	denied, notDenied   []string
	reason, declaration string
}

var (
	importRuleList   = regexp.MustCompile(`// Rules on imports.*\n((?://   .*\n)+)`)
	importRuleSyntax = regexp.MustCompile(`^(.+?)(?: except (.+?))?( outside tests)? must not import (.+?)(?: except (.+?))?: (.+)$`)
)

func importRules(t *testing.T) (rules []importRule) {
	t.Helper()
	list := func(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }
	for _, s := range sources(t) {
		items := importRuleList.FindSubmatch(s.text)
		if items == nil || path.Base(s.path) != "doc.go" {
			continue
		}
		for item := range strings.Lines(strings.ReplaceAll(string(items[1]), "\n//     ", " ")) {
			m := importRuleSyntax.FindStringSubmatch(strings.TrimSpace(strings.TrimPrefix(item, "//   - ")))
			if m == nil {
				t.Fatalf("%s: write this rule as the comment of importRule shows: %s", s.path, item)
			}
			rules = append(rules, importRule{list(m[1]), list(m[2]), m[3] != "", list(m[4]), list(m[5]), m[6], s.path})
		}
	}
	if len(rules) == 0 {
		t.Fatal("no doc.go has rules on imports")
	}
	return rules
}

// covers reports whether a pattern matches the name, or a folder above it.
func covers(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		if fixed, _, _ := strings.Cut(pattern, "*"); !strings.HasPrefix(name, fixed) {
			return false // path.Match is slow for this many files
		}
		for above := name; above != "."; above = path.Dir(above) {
			if matches, _ := path.Match(pattern, above); matches {
				return true
			}
		}
		return false
	})
}

func (r importRule) appliesTo(s source) bool {
	return covers(r.files, s.path) && !covers(r.exemptFiles, s.path) && !(r.outsideTests && s.isTest())
}

func TestPackagesKeepTheRulesOnImports(t *testing.T) {
	all := slices.DeleteFunc(sources(t), func(s source) bool { return strings.Contains(s.path, "/testdata/") })
	for _, rule := range importRules(t) {
		for _, pattern := range slices.Concat(rule.files, rule.exemptFiles) {
			if !slices.ContainsFunc(all, func(s source) bool { return covers([]string{pattern}, s.path) }) {
				t.Errorf("a rule in %s names %s, which does not exist", rule.declaration, pattern)
			}
		}

		for _, s := range all {
			if !rule.appliesTo(s) {
				continue
			}
			for _, spec := range s.file.Imports {
				if imported := strings.Trim(spec.Path.Value, `"`); covers(rule.denied, imported) && !covers(rule.notDenied, imported) {
					t.Errorf("%s imports %s, which %s forbids: %s", s.path, imported, rule.declaration, rule.reason)
				}
			}
		}
	}
}
