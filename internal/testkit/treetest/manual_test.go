package treetest

import (
	"bytes"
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
	// A page's path, perhaps with a quoted heading before or after it.
	namedPage = regexp.MustCompile(`(?:"([A-Z][\w ]+)\\?" in )?\b(docs/[\w/-]+\.md)(?:, "([A-Z][\w ]+)")?`)
	textFile  = regexp.MustCompile(`^[^.]+$|\.(go|java|js|py|sh|bash|ya?ml|tpl|txt|service|html)$`)
	notOurs   = regexp.MustCompile(`^(\.git|\.cache|bin|data|dist)$|/(node_modules|testdata)$`)
)

// pages returns the text of the manual's pages, and of those beside the tests, by path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	all := make(map[string]string)
	patterns := []string{"*.md", "docs/*.md", "docs/*/*.md", "e2e/*.md", "e2e/*/*.md", "deploy/*/*.md",
		"fsm/*/*.md", "internal/*/*.md", "internal/*/*/*.md"}
	for _, pattern := range patterns {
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
			beside, _ := fs.Glob(root, path.Join(path.Dir(page), m[1]))
			if found, _ := fs.Glob(root, m[1]); len(found)+len(beside) == 0 && !known[m[1]] {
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
	for _, m := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		if strings.ReplaceAll(notInSlug.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// Messages, comments, scripts and settings send their readers to pages.
func TestPagesThatOtherFilesNameExist(t *testing.T) {
	all, named := pages(t), 0
	err := fs.WalkDir(root, ".", func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && notOurs.MatchString(p) {
			return fs.SkipDir
		}
		if !d.Type().IsRegular() || !textFile.MatchString(d.Name()) {
			return nil
		}
		text, err := fs.ReadFile(root, p)
		if !bytes.Contains(text, []byte("docs/")) {
			return err
		}
		for _, m := range namedPage.FindAllStringSubmatch(string(text), -1) {
			title, page := m[1]+m[3], m[2]
			named++
			if all[page] == "" {
				t.Errorf("%s names %s, which does not exist", p, page)
			} else if title != "" && !strings.Contains(all[page], "# "+title+"\n") {
				t.Errorf("%s names %q in %s, which is no heading there", p, title, page)
			}
		}
		return err
	})
	if err != nil || named < 40 {
		t.Errorf("%d pages are named: %v", named, err)
	}
}
