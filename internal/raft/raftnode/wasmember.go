package raftnode

import (
	"errors"
	"os"
)

// WasMember reports whether the stopped node that owns dir has ever been a member of a cluster. If not, it has never served a
// client.
func WasMember(dir, clusterID string, nodeID int32, groups uint32) (bool, error) {
	id, err := loadIdentity(dir, clusterID, nodeID, groups)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil && id.Member, err
}
