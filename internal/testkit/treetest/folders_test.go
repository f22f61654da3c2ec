package treetest

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var mayImport = regexp.MustCompile(`(?s)This folder may import (.*)\.\npackage `)

// folderOf returns the top folder of a path, or its folder in internal.
func folderOf(path string) string {
	folder, _, _ := strings.Cut(strings.TrimPrefix(path, "internal/"), "/")
	return folder
}

func TestFoldersImportWhatTheySay(t *testing.T) {
	allowed := make(map[string][]string)
	for _, s := range sources(t) {
		folder := folderOf(s.path)
		if s.isTest() || !strings.HasPrefix(s.path, "internal/") {
			continue
		}
		if allowed[folder] == nil {
			text, err := fs.ReadFile(root, "internal/"+folder+"/doc.go")
			m := mayImport.FindSubmatch(text)
			if m == nil {
				t.Fatalf("internal/%s needs a doc.go that says what it may import: %v", folder, err)
			}
			allowed[folder] = append(regexp.MustCompile(`\w+`).FindAllString(string(m[1]), -1), folder)
		}
		for _, spec := range s.file.Imports {
			if path, ours := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), "lockstep/"); ours && !slices.Contains(allowed[folder], folderOf(path)) {
				t.Errorf("%s imports %s, which internal/%s/doc.go does not allow", s.path, path, folder)
			}
		}
	}
}
