package setup

import (
	"errors"
	"path/filepath"
	"strings"

	"lockstep/configs"
)

var errNoNode = errors.New("no node is installed on this machine: run lockstep init install with its folder, or name its file with --config")

// loadInstalled returns an installed node's configuration, and the directory of its files.
func loadInstalled(file string) (cfg configs.Config, dir string, err error) {
	if file == "" {
		return cfg, "", errNoNode
	}
	if file, err = filepath.Abs(file); err != nil {
		return cfg, "", err
	}

	cfg, err = configs.Load(file, nil, nil)
	return cfg, installedDir(cfg, file), err
}

// installedDir returns where Install has put a node's files, "" if nothing shows that. The CA's path leads there even from a
// copy of the file, as in the node's folder. But the CA may be the operator's own, with any path, or there may be none.
func installedDir(cfg configs.Config, file string) string {
	if dir, ok := strings.CutSuffix(cfg.Raft.TLS.CAFile, "/"+caFile); ok && exists(filepath.Join(dir, configFile)) {
		return dir
	}
	if file == "" {
		return ""
	}
	return filepath.Dir(file)
}
