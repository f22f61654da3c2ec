package treetest

import (
	"io/fs"
	"maps"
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

// The compiler forbids cycles only between packages. Two folders can still import each other through different packages, and then
// neither can be understood first. Test files do not count, because a test may connect its package to those above it.
func TestFoldersFormLayers(t *testing.T) {
	imports := importsBetweenFolders(t)
	done := make(map[string]bool)

	var visit func(folder string, above []string)
	visit = func(folder string, above []string) {
		if i := slices.Index(above, folder); i >= 0 {
			cycle := slices.Concat(above[i:], []string{folder})
			var examples []string
			for j, to := range cycle[1:] {
				examples = append(examples, imports[cycle[j]][to])
			}
			t.Errorf("the folders %s form a cycle:\n%s", strings.Join(cycle, " -> "), strings.Join(examples, "\n"))
			return
		}
		if done[folder] {
			return
		}
		for _, to := range slices.Sorted(maps.Keys(imports[folder])) {
			visit(to, append(above, folder))
		}
		done[folder] = true
	}
	for _, folder := range slices.Sorted(maps.Keys(imports)) {
		visit(folder, nil)
	}
}

// importsBetweenFolders describes one import outside test files for each pair of folders, by the importing and the imported folder.
func importsBetweenFolders(t *testing.T) map[string]map[string]string {
	t.Helper()
	imports := make(map[string]map[string]string)
	for _, s := range sources(t) {
		if s.isTest() {
			continue
		}
		from := folderOf(s.path)
		if imports[from] == nil {
			imports[from] = make(map[string]string)
		}
		for _, spec := range s.file.Imports {
			path, ours := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), "lockstep/")
			if ours && folderOf(path) != from {
				imports[from][folderOf(path)] = s.path + " imports " + path
			}
		}
	}
	return imports
}
