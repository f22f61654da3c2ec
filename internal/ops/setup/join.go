package setup

import (
	"bytes"
	"fmt"
	"path/filepath"

	"go.yaml.in/yaml/v3"
)

// A founder's folder still names it as one when its machine is replaced. Two such machines with empty disks are a majority of
// the founders, and would start a second cluster while the survivor is down. raft.join prevents that.

const joinKey = "raft.join"

func joins(config []byte) bool {
	var file struct{ Raft struct{ Join bool } }
	return yaml.Unmarshal(config, &file) == nil && file.Raft.Join
}

// withJoin returns a configuration with joinKey turned on.
func withJoin(config []byte) ([]byte, error) {
	if joins(config) {
		return config, nil
	}

	// An inserted line keeps the file's layout. It does not work if the file has that key, or another indentation.
	edited := bytes.Replace(config, []byte("\nraft:\n"), []byte("\nraft:\n  join: true\n"), 1)
	if joins(edited) {
		return edited, nil
	}
	return turnedOn(config, joinKey, "")
}

// planJoin plans the edit that InstallOptions.Join asks for.
func (in *installer) planJoin() error {
	if !in.Join {
		return nil
	}

	in.cfg.Raft.Join = true
	if err := in.editConfig(withJoin); err != nil {
		return fmt.Errorf("nothing is changed: set %s in %s: %w", joinKey, filepath.Join(in.dir, configFile), err)
	}
	return nil
}
