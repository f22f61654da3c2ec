package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
)

const patchDir = "internal/testkit/mutant/patches"

// patch is the file of one mutant: a description, and then a unified diff.
type patch struct {
	name        string // of the mutant
	description string
	hunks       []*hunk
}

// hunk is one change to one file. The numbers in its header are ignored, so that a patch survives changes elsewhere in the file.
type hunk struct {
	patch   string
	file    string
	creates bool     // the file is new
	lines   []string // each begins with a space, a minus or a plus
}

// readPatches returns all patches, ordered by name.
func readPatches(root fs.FS) ([]patch, error) {
	names, _ := fs.Glob(root, patchDir+"/*.patch") // the pattern is valid
	if len(names) == 0 {
		return nil, fmt.Errorf("there are no patches in %s: run this at the root of a checkout", patchDir)
	}

	var patches []patch
	for _, name := range names {
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return nil, err
		}

		p, err := parsePatch(strings.TrimSuffix(path.Base(name), ".patch"), string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		patches = append(patches, p)
	}
	return patches, nil
}

func parsePatch(name, text string) (patch, error) {
	p := patch{name: name}
	var (
		from, file string // of the last lines that begin with --- and +++
		current    *hunk
	)
	for i, line := range strings.Split(strings.TrimRight(text, "\n"), "\n") {
		switch {
		case strings.HasPrefix(line, "diff --git "), strings.HasPrefix(line, "index "), strings.HasPrefix(line, "new file mode "):
		case strings.HasPrefix(line, "--- "):
			from, file, current = line[len("--- "):], "", nil
		case from == "":
			p.description += line + "\n"
		case strings.HasPrefix(line, "+++ b/") && file == "":
			file = line[len("+++ b/"):]
		case strings.HasPrefix(line, "@@") && file != "":
			current = &hunk{patch: name, file: file, creates: from == "/dev/null"}
			p.hunks = append(p.hunks, current)
		case current != nil && line == "": // editors remove the space of an empty line of context
			current.lines = append(current.lines, " ")
		case current != nil && strings.Contains(" -+", line[:1]):
			current.lines = append(current.lines, line)
		default:
			return p, fmt.Errorf("line %d is not part of a unified diff: %q", i+1, line)
		}
	}

	if strings.TrimSpace(p.description) == "" || len(p.hunks) == 0 {
		return p, errors.New("a patch needs a description, and then at least one hunk")
	}
	return p, nil
}

// before returns the lines that the hunk expects in its file.
func (h *hunk) before() (lines []string) {
	for _, line := range h.lines {
		if line[0] != '+' {
			lines = append(lines, line[1:])
		}
	}
	return lines
}
