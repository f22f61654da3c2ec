package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// helpers are the packages that a patch may use without importing them. If the patches imported them, two patches of one file
// would import them twice.
var helpers = []string{"lockstep/internal/testkit/mutant", "lockstep/internal/testkit/mutant/lazylog"}

// edit replaces the lines [from, to) of an original file. If that range is empty, the edit inserts its lines.
type edit struct {
	patch    string
	from, to int
	lines    []string
}

// apply returns the text of each file that the patches change or create, by its path. Every hunk is located in the original file,
// so no patch depends on another one, and several patches may use the same lines as context.
func apply(root fs.FS, patches []patch) (map[string]string, error) {
	hunks := make(map[string][]*hunk)
	for _, p := range patches {
		for _, h := range p.hunks {
			hunks[h.file] = append(hunks[h.file], h)
		}
	}

	files := make(map[string]string)
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(hunks)) {
		text, err := applyToFile(root, name, hunks[name])
		files[name], errs = text, append(errs, err)
	}
	return files, errors.Join(errs...)
}

func applyToFile(root fs.FS, name string, hunks []*hunk) (string, error) {
	text, readErr := fs.ReadFile(root, name)
	original := strings.Split(string(text), "\n")

	var edits []edit
	for _, h := range hunks {
		switch {
		case h.creates && (readErr == nil || len(hunks) > 1):
			return "", fmt.Errorf("%s.patch creates %s, but the tree or another hunk has that file", h.patch, name)
		case !h.creates && readErr != nil:
			return "", fmt.Errorf("%s.patch no longer applies: %w", h.patch, readErr)
		}

		at, err := h.locate(original)
		if err != nil {
			return "", err
		}
		edits = append(edits, h.edits(at)...)
	}

	slices.SortStableFunc(edits, func(a, b edit) int { return cmp.Or(a.from-b.from, a.to-b.to) })
	var lines []string
	var last edit
	for _, e := range edits {
		if e.from < last.to {
			return "", fmt.Errorf("%s.patch and %s.patch both change line %d of %s: let one of them insert lines instead",
				last.patch, e.patch, e.from+1, name)
		}
		lines = slices.Concat(lines, original[last.to:e.from], e.lines)
		last = e
	}
	return importHelpers(name, strings.Join(append(lines, original[last.to:]...), "\n"))
}

// locate returns the index of the line at which the hunk begins. Its text must occur exactly once.
func (h *hunk) locate(original []string) (int, error) {
	want := h.before()
	if h.creates && len(want) == 0 {
		return 0, nil
	}

	var found []int
	for i := range len(original) - len(want) + 1 {
		if slices.Equal(original[i:i+len(want)], want) {
			found = append(found, i)
		}
	}
	if len(found) != 1 {
		return 0, fmt.Errorf("%s/%s.patch no longer applies: %s must have these lines once, but has them %d times:\n%s",
			patchDir, h.patch, h.file, len(found), strings.Join(want, "\n"))
	}
	return found[0], nil
}

// edits returns one edit for each run of removed and added lines. The hunk begins at the line with the index at.
func (h *hunk) edits(at int) (edits []edit) {
	inRun := false
	for _, line := range h.lines {
		if line[0] == ' ' {
			at, inRun = at+1, false
			continue
		}

		if !inRun {
			edits, inRun = append(edits, edit{patch: h.patch, from: at, to: at}), true
		}
		e := &edits[len(edits)-1]
		if line[0] == '-' {
			at++
			e.to = at
		} else {
			e.lines = append(e.lines, line[1:])
		}
	}
	return edits
}

// importHelpers adds the imports of the helpers that a file uses. They go on the line of the package clause, so that they change no
// line number.
func importHelpers(name, text string) (string, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, text, parser.PackageClauseOnly)
	if err != nil {
		return "", err
	}

	var imports strings.Builder
	for _, helper := range helpers {
		if regexp.MustCompile(`\b` + path.Base(helper) + `\.[A-Z]`).MatchString(text) {
			imports.WriteString(fmt.Sprintf("; import %q", helper))
		}
	}
	end := fset.Position(file.Name.End()).Offset
	return text[:end] + imports.String() + text[end:], nil
}
