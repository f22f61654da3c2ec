package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/format"
)

// A backup folder must hold one history. A recovered or cloned cluster has the original's settings, and would write different
// records to the same folder. So it forks: it switches to a new folder for good. That is safe whether the recovery is a drill or
// real, which the cluster cannot know.

// dataDirReportTimeout is how long a node waits for all members to announce whether their data_dir is the original or a copy.
const dataDirReportTimeout = 10 * time.Second

var errAwaitingDataDirs = errors.New("this node's data_dir is not the same directory as before, and the node is waiting to learn " +
	"whether the same is true of all nodes")

// forkError says why the folder is not this cluster's.
type forkError struct{ kind, why string }

func (e *forkError) Error() string { return e.why }

func copied(why string) *forkError { return &forkError{"copy", why} }

// checkOrigin returns a forkError if the cluster was recovered, or if every member runs on a copied data_dir.
func (u *Uploader) checkOrigin(c *Catalog) error {
	n, folder := u.book.read()
	if c.Notes.Number > 0 && c.State.Cluster.Recovery != n.Recovery {
		return &forkError{"recovered", "the cluster was recovered"}
	}
	same, other, unannounced := 0, 0, 0
	for id, place := range c.Places {
		moved, announced := c.Moved[id]
		if len(n.Places) > 0 { // otherwise rely on each node's comparison with its last start
			moved, announced = place != n.Places[id], place != ""
		}
		switch {
		case len(n.Places) > 0 && n.Places[id] == "":
		case !announced:
			unannounced++
		case moved:
			other++
		default:
			same++
		}
	}
	if same > 0 || other == 0 {
		u.cloneSuspectedAt = time.Time{}
		u.book.edit(folder, func(n *notes) { n.Places = knownPlaces(n.Places, c.Places) })
		return nil
	}
	if u.cloneSuspectedAt.IsZero() {
		u.cloneSuspectedAt = time.Now()
	}
	if unannounced > 0 && time.Since(u.cloneSuspectedAt) < dataDirReportTimeout {
		return errAwaitingDataDirs
	}
	return copied("the nodes run on copies of their data_dirs")
}

// fork switches to a new folder, and commits that to the catalog before anything is written there.
func (u *Uploader) fork(ctx context.Context, c *clusterState, p *forkError) error {
	_, from := u.book.read()
	if !c.KeepsNotes {
		return fmt.Errorf("the folder %s is another cluster's, because %s: the backup switches to a folder of its own when all nodes "+
			"are upgraded", from, p.why)
	}
	if l, err := u.archive.List(ctx, from); err == nil && len(l.Generations) == 0 {
		from = "" // nothing to warn of
	}
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	n := &notes{Fork: fork{format.ForkSuffix(p.kind), from, p.why, c.at.UnixMilli()}, Recovery: c.State.Cluster.Recovery, Places: knownPlaces(nil, c.Places)}
	if err := u.book.commit(ctx, u.cluster, n); err != nil {
		return err
	}
	u.log.Warn("the backup takes a folder of its own", "folder", c.Origin+n.Fork.Suffix, "from", from, "reason", p.why)
	return nil
}

// whyNotAncestor returns why the restore point s cannot be from this cluster's past, or "". c must be read after the point.
func (c *clusterState) whyNotAncestor(s *format.State) string {
	if c.State.Cluster.Version < s.Cluster.Version {
		return "its last point has a newer catalog than the cluster"
	}
	for id, t := range c.State.Topics {
		if was, known := s.Topics[id]; known && (was.Name != t.Name || was.Partitions > t.Partitions) {
			return "its last point has other topics than the cluster"
		}
	}
	for at, part := range s.Partitions {
		if log, described := c.logs[fsm.TP(at)]; described && (part.Stored > log.End || part.Whole && part.End == log.End && part.Hash != log.Hash) {
			return "its last point has records that the cluster does not have"
		}
	}
	return ""
}
