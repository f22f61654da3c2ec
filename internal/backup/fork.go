package backup

import (
	"context"
	"errors"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/format"
)

// A backup folder must hold one history. A recovered or cloned cluster has the original's settings, and would write different
// records to the same folder. It therefore forks: it switches to a new folder permanently. The cluster cannot know whether the
// original is still running, as it is during a test of recovery, so it forks after every recovery.

// dataDirReportTimeout is how long a node waits for all members to announce whether their data_dir is the original or a copy.
const dataDirReportTimeout = 10 * time.Second

var errAwaitingDataDirs = errors.New("this node's data_dir is not the same directory as before, and the node is waiting to learn " +
	"whether the same is true of all nodes")

// forkError means that the folder belongs to another cluster, so this cluster must fork.
type forkError struct{ kind, reason string }

func (e *forkError) Error() string { return e.reason }

func clonedError(why string) *forkError { return &forkError{"copy", why} }

// checkOrigin returns a forkError if the cluster was recovered, or if every member runs on a copied data_dir.
func (u *Uploader) checkOrigin(c *Catalog) error {
	n, folder := u.notes.read()
	if c.Notes.Number > 0 && c.State.Cluster.RecoveryNumber != n.RecoveryNumber {
		return &forkError{"recovered", "the cluster was recovered"}
	}
	originals := 0
	copies := 0
	unannounced := 0
	for id, dataDir := range c.DataDirs {
		moved, announced := c.DataDirMoved[id]
		if len(n.DataDirs) > 0 { // compare with the notes; without them, each node has compared with its last start
			moved = dataDir != n.DataDirs[id]
			announced = dataDir != ""
		}
		switch {
		case len(n.DataDirs) > 0 && n.DataDirs[id] == "":
		case !announced:
			unannounced++
		case moved:
			copies++
		default:
			originals++
		}
	}
	if originals > 0 || copies == 0 {
		u.cloneSuspectedAt = time.Time{}
		u.notes.edit(folder, func(n *notes) { n.DataDirs = mergeDataDirs(n.DataDirs, c.DataDirs) })
		return nil
	}
	if u.cloneSuspectedAt.IsZero() {
		u.cloneSuspectedAt = time.Now()
	}
	if unannounced > 0 && time.Since(u.cloneSuspectedAt) < dataDirReportTimeout {
		return errAwaitingDataDirs
	}
	return clonedError("the nodes run on copies of their data_dirs")
}

// fork switches to a new folder, and commits that to the catalog before anything is written there.
func (u *Uploader) fork(ctx context.Context, c *clusterState, cause *forkError) error {
	_, from := u.notes.read()
	if l, err := u.archive.List(ctx, from); err == nil && len(l.Generations) == 0 {
		from = "" // the old folder is empty, so status need not tell the operator to keep it
	}
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	n := &notes{Fork: fork{format.ForkSuffix(cause.kind), from, cause.reason, c.readAt.UnixMilli()},
		RecoveryNumber: c.State.Cluster.RecoveryNumber, DataDirs: mergeDataDirs(nil, c.DataDirs)}
	if err := u.notes.commit(ctx, u.cluster, n); err != nil {
		return err
	}
	u.log.Warn("the backup switches to a folder of its own", "folder", c.Origin+n.Fork.Suffix, "from", from, "reason", cause.reason)
	return nil
}

// whyNotAncestor returns why the point with state s cannot be from this cluster's past, or "". c must have been read after s.
func (c *clusterState) whyNotAncestor(s *format.State) string {
	if c.State.Cluster.CatalogVersion < s.Cluster.CatalogVersion {
		return "its last point has a newer catalog than the cluster"
	}
	for id, t := range c.State.Topics {
		if was, known := s.Topics[id]; known && (was.Name != t.Name || was.Partitions > t.Partitions) {
			return "its last point and the cluster have different topics"
		}
	}
	for at, part := range s.Partitions {
		if log, described := c.logs[fsm.TP(at)]; described && (part.StoredEnd > log.End || part.FullyStored && part.End == log.End && part.Hash != log.Hash) {
			return "its last point has records that the cluster does not have"
		}
	}
	return ""
}
