package raftnode

import (
	"errors"
	"os"
)

// WasMember reports whether the stopped node of a data_dir has ever been in a cluster. One that has not has served no client.
func WasMember(dir, clusterID string, nodeID int32, groups uint32) (bool, error) {
	id, err := loadIdentity(dir, clusterID, nodeID, groups)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil && id.Member, err
}
