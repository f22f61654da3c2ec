package container

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/loader"

	"lockstep/internal/sys/smallfile"
)

// largeReferences refuses a file of include or extends that is too large. Compose's library reads these files whole, but first
// offers each path to this loader.ResourceLoader, which accepts only those that it refuses.
type largeReferences struct {
	// dirs are the directories of the files so far. The library does not say which of them a relative path refers to.
	dirs []string
	err  error
}

// limitReferences returns the option that adds a largeReferences for a project's directory and files.
func limitReferences(dir string, files []string) func(*loader.Options) {
	l := &largeReferences{dirs: []string{dir}}
	for _, file := range files {
		l.addDirOf(file)
	}
	return func(o *loader.Options) { o.ResourceLoaders = append(o.ResourceLoaders, l) }
}

func (l *largeReferences) addDirOf(file string) {
	if dir := filepath.Dir(file); !slices.Contains(l.dirs, dir) {
		l.dirs = append(l.dirs, dir)
	}
}

func (l *largeReferences) Accept(path string) bool {
	for _, dir := range l.dirs {
		file := path
		if !filepath.IsAbs(path) {
			file = filepath.Join(dir, path)
		}

		switch _, err := smallfile.Read(file); {
		case err == nil:
			l.addDirOf(file)
		case errors.Is(err, smallfile.ErrTooLarge):
			l.err = err
			return true
		}
	}
	return false
}

func (l *largeReferences) Load(context.Context, string) (string, error) { return "", l.err }

func (l *largeReferences) Dir(path string) string { return filepath.Dir(path) }
