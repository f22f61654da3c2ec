package setup

import (
	"path/filepath"

	"lockstep/configs"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/node/firstwrite"
	"lockstep/internal/raft/raftnode"
)

// StandsBeforeBroker reports whether this machine's files show a node without which its broker serves no client. A file that
// cannot be read does not show the opposite. Only the other nodes know whether the node was removed from its cluster.
func StandsBeforeBroker(file string) bool {
	cfg, err := configs.Read(file, nil, nil)
	if err != nil {
		return isEnabled(file)
	}
	if cfg.Node.ID == 0 || cfg.Node.Witness {
		return false
	}
	machine := leaving.Machine{DataDir: cfg.DataDir, ConfigFile: file}
	if state, err := machine.Read(); err == nil && state.Stage == leaving.Left {
		return false
	}
	if isEnabled(file) { // data_dir may be lost
		return true
	}
	if firstwrite.IsAwaited(cfg.DataDir) { // the migration was rolled back
		return false
	}

	member, err := raftnode.WasMember(cfg.DataDir, cfg.Cluster.ID, cfg.Node.ID, uint32(cfg.Raft.Groups))
	return member || err != nil
}

// isEnabled reports whether systemd starts the node at boot.
func isEnabled(configFile string) bool {
	etc := filepath.Dir(filepath.Dir(configFile))
	return exists(filepath.Join(etc, "systemd/system/multi-user.target.wants/lockstep.service"))
}
