package setup

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// unit is a systemd service: its file, and then its drop-ins in the order in which they apply.
type unit struct{ files []unitPart }

type unitPart struct {
	path string
	text []byte
}

// readUnit returns nil if there is no such service.
func readUnit(root, name string) (*unit, error) {
	var main string
	dropIns := map[string]string{}
	for _, dir := range []string{"lib", "usr/lib", "run", "etc"} { // a later one hides files of the same name
		path := filepath.Join(root, dir, "systemd/system", name+".service")
		if exists(path) {
			main = path
		}

		entries, err := os.ReadDir(path + ".d")
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), ".conf") {
				dropIns[e.Name()] = filepath.Join(path+".d", e.Name())
			}
		}
	}
	if main == "" {
		return nil, nil
	}

	u := &unit{files: []unitPart{{path: main}}}
	for _, name := range slices.Sorted(maps.Keys(dropIns)) {
		u.files = append(u.files, unitPart{path: dropIns[name]})
	}
	for i, f := range u.files {
		text, err := os.ReadFile(f.path)
		if err != nil {
			return nil, err
		}
		u.files[i].text = text
	}
	return u, nil
}

// assignment is a line of a unit, with the lines that continue it.
type assignment struct {
	file unitPart
	at   int
	line string
}

// setting returns the last assignment of a key, which is the one that counts. It is empty if there is none.
func (u *unit) setting(key string) (last assignment) {
	pattern := regexp.MustCompile(`(?m)^[ \t]*` + key + `[ \t]*=(.*\\\n)*.*`)
	for _, f := range u.files {
		for _, at := range pattern.FindAllIndex(f.text, -1) {
			last = assignment{f, at[0], string(f.text[at[0]:at[1]])}
		}
	}
	return last
}

func (a assignment) value() string {
	_, value, _ := strings.Cut(a.line, "=")
	return strings.TrimSpace(value)
}
