package treetest

import (
	"go/ast"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	namedTest = regexp.MustCompile(`\b(?:Test|Fuzz)[A-Z]\w+`)
	namedFile = regexp.MustCompile("`([\\w/*-]+\\.go)`")
	link      = regexp.MustCompile(`\]\(([^):#]*)#?([^):]*)\)`)
	heading   = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInSlug = regexp.MustCompile(`[^\w -]`)
)

// pages returns the text of the manual's pages by path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	all := make(map[string]string)
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/cli/*.md"} {
		names, err := fs.Glob(root, pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("%d pages are %s: %v", len(names), pattern, err)
		}
		for _, name := range names {
			text, err := fs.ReadFile(root, name)
			if err != nil {
				t.Fatal(err)
			}
			all[name] = string(text)
		}
	}
	return all
}

// A reader who follows the manual into the code finds the file and the test that it names.
func TestManualNamesWhatExists(t *testing.T) {
	known := make(map[string]bool) // names of functions and of files
	for _, s := range sources(t) {
		known[path.Base(s.path)] = true
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				known[f.Name.Name] = true
			}
		}
	}
	for page, text := range pages(t) {
		for _, at := range namedTest.FindAllStringIndex(text, -1) {
			// The cases of other projects' suites are written as suite/case.
			if name := text[at[0]:at[1]]; !known[name] && !strings.HasSuffix(text[:at[0]], "/") {
				t.Errorf("%s names %s, which does not exist", page, name)
			}
		}
		for _, m := range namedFile.FindAllStringSubmatch(text, -1) {
			if found, _ := fs.Glob(root, m[1]); len(found) == 0 && !known[m[1]] {
				t.Errorf("%s names %s, which does not exist", page, m[1])
			}
		}
	}
}

func TestManualLinks(t *testing.T) {
	all := pages(t)
	for page, text := range all {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			target, anchor := page, m[2]
			if m[1] != "" {
				target = path.Join(path.Dir(page), m[1])
			}
			if _, err := fs.Stat(root, target); err != nil {
				t.Errorf("%s links to a file that is missing: %v", page, err)
			} else if anchor != "" && !hasHeading(all[target], anchor) {
				t.Errorf("%s links to %s#%s, which is no heading there", page, target, anchor)
			}
		}
	}
}

func hasHeading(text, anchor string) bool {
	for _, m := range heading.FindAllStringSubmatch(text, -1) {
		if strings.ReplaceAll(notInSlug.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}
