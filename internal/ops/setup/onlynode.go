package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"lockstep/internal/backup/format"
)

// isOnlyNode reports whether the configuration is that of a cluster of one, whose broker no other broker can fill.
func (in *installer) isOnlyNode() bool { return len(in.cfg.Raft.Peers) <= 1 && !in.cfg.Raft.Join }

// restoreOnlyNode prints the steps for a cluster of one whose node and broker are both empty.
func (w *page) restoreOnlyNode(program, unit string) {
	w.head("Nothing is started yet. Next:")
	w.command("systemctl enable --now %s lockstep", unit)
	w.command("%s status --wait 5m", program)
	w.head("If this machine replaces a lost one, keep the clients away until you have restored the backup:")
	w.command("%s restore --all", program)
}

// takeBackupDir gives the node the backup of the lost machine that this one replaces. The files have the user id of that machine's
// node, or of whoever copied them. A drill, which writes no backup, must leave the files of the running cluster alone.
func (in *installer) takeBackupDir() {
	if in.brokerFile == "" || !in.isOnlyNode() || !in.backsUpToDir() || in.cfg.Backup.Interval == 0 {
		return
	}
	node := lookUpAccount("lockstep")
	if node == nobody || os.Geteuid() != 0 {
		return
	}

	if err := GiveBackup(in.cfg.Backup.To, in.cfg.Cluster.ID, node.uid, node.gid); err != nil {
		in.notes = append(in.notes, fmt.Sprintf("The user lockstep must be able to read and write the backup, and could not be made its owner: %v.", err))
	}
}

// GiveBackup changes the owner of a cluster's folders in a store, and of the store if it has such a folder. Its other files stay.
func GiveBackup(store, clusterID string, uid, gid int) error {
	to := account{uid, gid}
	entries, err := os.ReadDir(store)
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() || format.ClusterID(e.Name()) != clusterID })
	if err != nil || len(entries) == 0 {
		return err
	}

	for _, e := range entries {
		if err := chownFiles(filepath.Join(store, e.Name()), to, func(owner account) bool { return owner.uid != to.uid }); err != nil {
			return err
		}
	}
	return os.Chown(store, to.uid, -1)
}
