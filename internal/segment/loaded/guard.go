package loaded

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/segment"
	"lockstep/internal/sys/acl"
	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// dirsFile in data_dir has the log directories of a broker with loaded folders. One that does not start cannot name them.
const dirsFile = "log-dirs.json"

// A Guard looks as often as a hundredth of one core allows, within these bounds. Without loaded folders it takes the longer one.
const (
	shortestPause = time.Second
	longestPause  = 30 * time.Second
	pausePerLook  = 100
)

// Guard gives the broker back its right to write loaded folders, and reports those for which it cannot.
type Guard struct {
	dataDir string
	log     hclog.Logger

	dirs    watch.Value[[]string] // empty: not known
	loads   chan struct{}
	reports watch.Value[[]Report]
}

// NewGuard takes broker.log_dirs, which may be empty.
func NewGuard(dataDir string, dirs []string, log hclog.Logger) *Guard {
	g := &Guard{dataDir: dataDir, log: log, loads: make(chan struct{}, 1)}
	g.dirs.Set(dirs)
	return g
}

// Watch replaces the log directories.
func (g *Guard) Watch(dirs []string) {
	if len(dirs) > 0 && !slices.Equal(dirs, g.dirs.Get()) {
		g.dirs.Set(dirs)
	}
}

// NoteLoad says that the broker has loaded more folders.
func (g *Guard) NoteLoad() {
	select {
	case g.loads <- struct{}{}:
	default:
	}
}

// StoredDirs returns the log directories in which a node has last seen loaded folders.
func StoredDirs(dataDir string) (dirs []string) {
	raw, err := os.ReadFile(filepath.Join(dataDir, dirsFile))
	if err != nil || json.Unmarshal(raw, &dirs) != nil {
		return nil // a running broker names them again
	}
	return dirs
}

// Run returns when ctx ends.
func (g *Guard) Run(ctx context.Context) {
	stored := StoredDirs(g.dataDir)
	for {
		dirs, changed := g.dirs.Changed()
		if len(dirs) == 0 {
			dirs = stored
		}

		began := time.Now()
		if g.look(dirs, stored) && !slices.Equal(dirs, stored) {
			stored = dirs
			g.store(dirs)
		}

		pause := min(max(pausePerLook*time.Since(began), shortestPause), longestPause)
		if !watch.Pause(ctx, pause) {
			return
		}
		if len(stored) > 0 {
			continue
		}

		select {
		case <-time.After(longestPause - pause):
		case <-changed:
		case <-g.loads:
		case <-ctx.Done():
			return
		}
	}
}

func (g *Guard) store(dirs []string) {
	raw, err := json.Marshal(dirs)
	if err == nil {
		err = durable.WriteFile(filepath.Join(g.dataDir, dirsFile), raw)
	}
	if err != nil {
		g.log.Warn("cannot note the broker's log directories", "error", err)
	}
}

// look reports whether there are loaded folders.
func (g *Guard) look(dirs, stored []string) (found bool) {
	var reports []Report
	for _, dir := range segment.LogDirsAt(dirs) {
		r := g.mend(dir)
		if r.Folders == 0 && !slices.Equal(dirs, stored) { // a node need not be able to read its broker's files
			continue
		}
		reports, found = append(reports, r), found || r.Folders > 0
	}

	g.reports.Set(reports)
	return found
}

func (g *Guard) mend(dir string) Report {
	mended := 0
	r := examine(dir, func(name string, l acl.List) bool {
		f, err := os.OpenInRoot(dir, name) // no link leads to this node's other files
		if err != nil {
			return false
		}
		defer f.Close()

		if l.Write(f) != nil {
			return false
		}
		mended++
		return true
	})

	if mended > 0 {
		g.log.Warn("restored the broker's permission to write loaded segment files", "dir", dir, "files", mended)
	}
	return r
}

// Folders counts the loaded folders that the last look has found.
func (g *Guard) Folders() (n int) {
	for _, r := range g.reports.Get() {
		n += r.Folders
	}
	return n
}

// Findings are for lockstep status. A denied folder is a problem, because a rolling restart would not get that broker back.
func (g *Guard) Findings() (all []finding.Finding) {
	for _, r := range g.reports.Get() {
		switch {
		case len(r.Denied) > 0:
			all = append(all, finding.New(finding.FilesDenied, "its broker may not write %s, so it will exit and not start again", r.Names()).
				WithNext("as root there, run %s", r.Command()))
		case r.Err != nil:
			all = append(all, finding.New(finding.FilesUnchecked, "it cannot see whether its broker may still write loaded segment files (%v)", r.Err).
				WithNext("run lockstep doctor on that machine as root, and let the node read %s", r.Dir))
		}
	}
	return all
}
