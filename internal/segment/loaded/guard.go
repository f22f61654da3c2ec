package loaded

import (
	"context"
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

// dirsFile, in data_dir, lists the log directories with loaded folders, because a broker that fails to start cannot report them.
const dirsFile = "log-dirs.json"

// A Guard polls as often as 1% of a core allows, within these bounds. Without loaded folders it uses the longest pause.
const (
	shortestPause = time.Second
	longestPause  = 30 * time.Second
	pauseFactor   = 100
)

// Guard restores the broker's permission to write loaded folders, and reports the folders for which it cannot.
type Guard struct {
	dataDir string
	log     hclog.Logger

	dirs    watch.Value[[]string] // the log directories to check; empty while they are unknown
	loads   chan struct{}
	reports watch.Value[[]Report]
}

// NewGuard returns a Guard for dirs, the value of broker.log_dirs, which may be empty.
func NewGuard(dataDir string, dirs []string, log hclog.Logger) *Guard {
	g := &Guard{dataDir: dataDir, log: log, loads: make(chan struct{}, 1)}
	g.dirs.Set(dirs)
	return g
}

// SetDirs replaces the log directories to check. An empty list is ignored.
func (g *Guard) SetDirs(dirs []string) {
	if len(dirs) > 0 && !slices.Equal(dirs, g.dirs.Get()) {
		g.dirs.Set(dirs)
	}
}

// NotifyLoad tells the Guard that the broker has loaded more folders.
func (g *Guard) NotifyLoad() {
	watch.Signal(g.loads)
}

// StoredDirs returns the log directories in which a node has last seen loaded folders.
func StoredDirs(dataDir string) []string {
	dirs, _, _ := durable.ReadJSON[[]string](filepath.Join(dataDir, dirsFile)) // after an error, a running broker reports them again
	return dirs
}

// Run polls the log directories until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	storedDirs := StoredDirs(g.dataDir)
	for {
		dirs, changed := g.dirs.Changed()
		if len(dirs) == 0 {
			dirs = storedDirs
		}

		began := time.Now()
		if g.repairAll(dirs, storedDirs) && !slices.Equal(dirs, storedDirs) {
			storedDirs = dirs
			g.store(dirs)
		}

		pause := min(max(pauseFactor*time.Since(began), shortestPause), longestPause)
		if !watch.Pause(ctx, pause) {
			return
		}
		if len(storedDirs) > 0 {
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
	if err := durable.WriteJSON(filepath.Join(g.dataDir, dirsFile), dirs); err != nil {
		g.log.Warn("cannot store the broker's log directories", "error", err)
	}
}

// repairAll repairs the log directories, updates the reports, and returns whether there are loaded folders.
func (g *Guard) repairAll(dirs, storedDirs []string) (found bool) {
	var reports []Report
	for _, dir := range segment.LogDirsAt(dirs) {
		r := g.repair(dir)
		if r.Folders == 0 && !slices.Equal(dirs, storedDirs) { // without loaded folders, an unreadable directory is no problem
			continue
		}
		reports = append(reports, r)
		found = found || r.Folders > 0
	}

	g.reports.Set(reports)
	return found
}

func (g *Guard) repair(dir string) Report {
	repaired := 0
	r := examine(dir, func(name string, l acl.List) bool {
		f, err := os.OpenInRoot(dir, name) // a symbolic link must not lead to this node's other files
		if err != nil {
			return false
		}
		defer f.Close()

		if l.Write(f) != nil {
			return false
		}
		repaired++
		return true
	})

	if repaired > 0 {
		g.log.Warn("restored the broker's permission to write loaded segment files", "dir", dir, "files", repaired)
	}
	return r
}

// Folders returns the number of loaded folders at the last check.
func (g *Guard) Folders() (n int) {
	for _, r := range g.reports.Get() {
		n += r.Folders
	}
	return n
}

// Findings returns the problems for lockstep status. A denied folder matters because that broker would not survive a restart.
func (g *Guard) Findings() (all []finding.Finding) {
	for _, r := range g.reports.Get() {
		switch {
		case len(r.DeniedFolders) > 0:
			all = append(all, finding.New(finding.FilesDenied, "its broker may not write %s, so it will exit and not start again", r.Names()).
				WithNext("as root on that machine, run %s", r.Command()))
		case r.Err != nil:
			all = append(all, finding.New(finding.FilesUnchecked, "it cannot see whether its broker may still write loaded segment files (%v)", r.Err).
				WithNext("run lockstep doctor on that machine as root, and let the node read %s", r.Dir))
		}
	}
	return all
}
