package configs

import (
	"os"
	"path/filepath"
	"slices"
)

// The values of raft.bootstrap_quorum.
const (
	QuorumMajority = "majority"
	QuorumAll      = "all"
)

const quorumKey = "raft.bootstrap_quorum"

// MayFound reports whether this node may bootstrap a cluster.
func (c Config) MayFound() bool { return !c.Raft.Join && slices.Contains(c.founders(), c.Node.ID) }

// BootstrapNodes returns how many nodes with empty disks start a cluster. A takeover of an empty broker waits for all.
func (c Config) BootstrapNodes() int {
	if c.Raft.BootstrapQuorum == QuorumAll || c.TakesOver() {
		return len(c.Raft.Peers)
	}
	return len(c.founders())/2 + 1
}

// NewClusterFile returns the file by which an operator confirms that no older cluster is left, and whether it
// exists. It is not a setting, because it must disappear with data_dir.
func (c Config) NewClusterFile() (path string, exists bool) {
	path = filepath.Join(c.DataDir, "new-cluster")
	_, err := os.Stat(path)
	return path, err == nil
}

// validateFounders checks raft.founders, the nodes that bootstrap the cluster. A joining node need not have them in raft.peers:
// they may have left long ago.
func (c Config) validateFounders(p *problems) {
	p.oneOf(quorumKey, c.Raft.BootstrapQuorum)

	founders := c.Raft.Founders
	for i, id := range founders {
		switch listed := slices.ContainsFunc(c.Raft.Peers, func(peer Peer) bool { return peer.ID == id }); {
		case id < 1:
			p.add("raft.founders", id, "node ids start at 1", "list the ids of the nodes that begin the cluster")
		case slices.Contains(founders[:i], id):
			p.add("raft.founders", id, "listed twice", "list every founder once")
		case !listed && !c.Raft.Join && slices.Contains(founders, c.Node.ID):
			p.add("raft.founders", id, "not among raft.peers "+formatList(c.Raft.Peers), "a founder needs the addresses of all founders: add that node to raft.peers")
		}
	}
}
