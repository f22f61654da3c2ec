package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/internal/adopt/leaving"
	"lockstep/internal/node/firstwrite"
	"lockstep/internal/node/prescanfile"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/durable"
)

// earlierPrefix begins the names of the folders in data_dir that hold the state of an earlier cluster.
const earlierPrefix = "earlier-cluster-"

func (m *migration) wasMember() (bool, error) {
	cfg := m.Config
	return raftnode.WasMember(cfg.DataDir, cfg.Cluster.ID, cfg.Node.ID, uint32(cfg.Raft.Groups))
}

func (m *migration) machine() leaving.Machine {
	return leaving.Machine{DataDir: m.Config.DataDir, ConfigFile: m.ConfigFile}
}

// isOver reports whether the state in data_dir is known to have nothing that the broker lacks.
func (m *migration) isOver() (bool, error) {
	state, err := m.machine().Read()
	return err == nil && (state.Stage == leaving.Left || firstwrite.IsAwaited(m.Config.DataDir)), err
}

// hasCluster reports whether data_dir has state that must not be given up.
func (m *migration) hasCluster() (bool, error) {
	if over, err := m.isOver(); err != nil || over {
		return false, err
	}
	return m.wasMember()
}

// setStateAside lets the node begin a new cluster after a rollback or after leaving. The files that show the state to be over go
// last, so that a crash leaves them.
func (m *migration) setStateAside() error {
	if over, err := m.isOver(); err != nil || !over {
		return err
	}
	if err := m.moveStateFiles(); err != nil {
		return err
	}
	return m.machine().RemoveMark()
}

func (m *migration) moveStateFiles() error {
	dir := m.Config.DataDir
	names, err := m.stateFiles()
	if err != nil || len(names) == 0 {
		return err
	}

	root, err := os.OpenRoot(dir) // it follows no link out of the node's directory
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // it holds no data

	aside := earlierPrefix + time.Now().UTC().Format("20060102-150405")
	if err := root.MkdirAll(aside, 0o750); err != nil {
		return err
	}
	for _, name := range names {
		if err := errors.Join(root.Rename(name, filepath.Join(aside, name)), durable.Sync(dir)); err != nil {
			return fmt.Errorf("set the node's earlier state aside: %w", err)
		}
	}
	m.say("The node's earlier state is now in %q. You may delete it.", filepath.Join(dir, aside))
	return nil
}

// stateFiles returns the names in data_dir that belong to a cluster, in the order in which to move them.
func (m *migration) stateFiles() (names []string, err error) {
	dir := m.Config.DataDir
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	others := m.otherPaths()
	var last []string
	for _, e := range entries {
		name := e.Name()
		holds := func(path string) bool {
			return strings.HasPrefix(filepath.Clean(path)+"/", filepath.Join(dir, name)+"/")
		}
		switch {
		case name == firstwrite.FileName, name == leaving.FileName:
			last = append(last, name)
		case name != "lost+found" && !strings.HasPrefix(name, earlierPrefix) && !slices.ContainsFunc(others, holds):
			names = append(names, name)
		}
	}
	if names == nil && !slices.Contains(last, leaving.FileName) {
		return nil, nil
	}
	return append(names, last...), nil
}

// otherPaths returns what may be in data_dir without belonging to a cluster.
func (m *migration) otherPaths() []string {
	marker, _ := m.Config.NewClusterFile()
	return append(slices.Clone(m.Broker.LogDirs), marker, prescanfile.Of(m.Config).Path, m.Config.Backup.To, m.ConfigFile)
}
