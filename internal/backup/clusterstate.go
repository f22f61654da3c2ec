package backup

import (
	"context"
	"maps"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/format"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/internal/replica/repair"
)

// Cluster is the uploader's view of the cluster. It is safe for concurrent use.
type Cluster interface {
	// Catalog returns a copy of the cluster's metadata that includes every change acknowledged before the call.
	Catalog(ctx context.Context) (*Catalog, error)
	// Logs returns the bounds of the committed logs. If a Raft group has no reachable leader, Logs returns the other groups' logs
	// together with an error.
	Logs(ctx context.Context) (map[fsm.TP]Log, error)
	// Sources returns the nodes from which a partition can be read, in order of preference.
	Sources(tp fsm.TP) []int32
	Read(ctx context.Context, node int32, tp fsm.TP, from int64) (repair.Stretch, error)
	// CommitNotes commits the backup's bookkeeping to the catalog. The notes may be committed even if it returns an error.
	CommitNotes(ctx context.Context, notes fsm.BackupNotes) error
	// Restoring reports whether a restore has paused or deleted a topic in use, and has not finished.
	Restoring(ctx context.Context) (bool, error)
	// Now returns the cluster's time, and whether a majority agrees with it.
	Now() (time.Time, bool)
}

// Catalog is a copy of the cluster's replicated metadata.
type Catalog struct {
	Origin string       // the cluster's folder in the store, without the suffix of a fork
	State  format.State // without Partitions, UncommittedTxns and ShareOffsets
	// LatestTxns has the newest transaction of each producer id on the brokers. NextWriter identifies the next transaction to begin.
	LatestTxns map[int64]LatestTxn
	NextWriter partlog.Writer

	Notes        fsm.BackupNotes
	DataDirs     map[int32]string // identifies each member's data_dir; "" for one that has not announced it
	DataDirMoved map[int32]bool   // whether data_dir had changed at a member's last start, if announced
}

// LatestTxn is a transaction's sequence number (Turn) within its producer id, and its outcome if that is decided.
type LatestTxn struct {
	Turn    int16
	Outcome partlog.Outcome
}

// Log describes a partition's committed log. Peers exchange it as JSON.
type Log struct {
	TP            fsm.TP `json:"tp"`
	Start         int64  `json:"s,omitempty"`
	End           int64  `json:"e,omitempty"`
	ReservedEnd   int64  `json:"r,omitempty"` // see fsm.Partition
	Hash          uint64 `json:"h,omitempty"`
	UnhashedBelow int64  `json:"u,omitempty"` // no hash covers the offsets below it; see fsm.Adopted
	// FirstHash is the log's running hash at FirstHashOffset, the first offset at which that hash is known.
	FirstHashOffset int64  `json:"f,omitempty"`
	FirstHash       uint64 `json:"fh,omitempty"`
	// ShareOffsets are the share groups' start offsets in this partition. They were read before End.
	ShareOffsets []format.Entry[format.Bytes, int64] `json:"q,omitempty"`
}

// clusterState is the input of a point: the catalog, and the bounds of the logs.
type clusterState struct {
	*Catalog
	readAt    time.Time
	logs      map[fsm.TP]Log
	logsErr   error          // why some partitions are missing from logs
	shareLogs map[fsm.TP]Log // the source of the share groups' start offsets
}

// readStateForPoint returns a state whose log start offsets were all read before its catalog. A consumer may commit an offset and
// then delete the records below it, so a log start offset that was read later could drop records that the point still needs.
func (u *Uploader) readStateForPoint(ctx context.Context) (*clusterState, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	c, err := readClusterState(ctx, u.cluster)
	if err == nil && u.updateLogStarts(c) {
		c, err = readClusterState(ctx, u.cluster)
	}
	if err != nil {
		return nil, err
	}
	for tp, log := range c.logs {
		if log.Start > u.logStarts[tp] {
			log.Start = u.logStarts[tp]
			c.logs[tp] = log
		}
	}
	changed, err := u.notes.refresh(c.Catalog)
	if changed && u.session != nil {
		u.session.stale = true
	}
	return c, err
}

// updateLogStarts caches the log start offsets, and reports whether any has changed since the last call.
func (u *Uploader) updateLogStarts(c *clusterState) (moved bool) {
	if u.logStarts == nil {
		u.logStarts = make(map[fsm.TP]int64)
	}
	maps.DeleteFunc(u.logStarts, func(tp fsm.TP, _ int64) bool { return c.State.Topics[tp.Topic].Partitions == 0 })
	for tp, log := range c.logs {
		if log.Start != u.logStarts[tp] && c.State.Topics[tp.Topic].Partitions > 0 {
			u.logStarts[tp] = log.Start
			moved = true
		}
	}
	return moved
}

// readClusterState copies the catalog before it asks for the log end offsets. Every record that a consumer offset or a committed
// transaction in that copy refers to is therefore below a log end offset.
func readClusterState(ctx context.Context, cluster Cluster) (c *clusterState, err error) {
	c = new(clusterState)
	c.readAt, _ = cluster.Now()

	c.Catalog, err = cluster.Catalog(ctx)
	if err == nil && c.hasDeadLetterTopics() {
		// Records below a share group's start offset may be in a new dead-letter topic, so read that offset before the catalog.
		early, cancel := context.WithTimeout(ctx, clusterTimeout/4)
		c.shareLogs, _ = cluster.Logs(early) // shareOffsets handles missing partitions
		cancel()

		c.Catalog, err = cluster.Catalog(ctx)
	}

	if err == nil && c.logs == nil {
		c.logs, c.logsErr = cluster.Logs(ctx)
	}
	if c.shareLogs == nil {
		c.shareLogs = c.logs
	}
	return c, err
}

func (c *Catalog) hasDeadLetterTopics() bool {
	for _, config := range c.State.GroupConfigs {
		if config[groupconfig.DeadLetterTopic] != "" {
			return true
		}
	}
	return false
}

// shareOffsets returns the share groups' start offsets. A partition whose leader did not respond keeps its previous offsets.
func (c *clusterState) shareOffsets(previous map[format.GroupTP]int64) map[format.GroupTP]int64 {
	all := cloneMap(previous)
	maps.DeleteFunc(all, func(at format.GroupTP, _ int64) bool {
		_, responded := c.shareLogs[fsm.TP(at.TP)]
		return responded || c.State.Topics[at.Topic].Partitions == 0
	})

	// A restored group without a start offset would skip its backlog, so an offset that was read late is better than none.
	for _, logs := range []map[fsm.TP]Log{c.shareLogs, c.logs} {
		for tp, log := range logs {
			for _, q := range log.ShareOffsets {
				at := format.GroupTP{Group: q.Key, TP: format.TP(tp)}
				if _, has := all[at]; !has && c.State.Topics[tp.Topic].Partitions > 0 {
					all[at] = q.Value
				}
			}
		}
	}
	return all
}

// committed reports whether a transaction counts as committed in this copy of the catalog. marker is its outcome in one
// partition, and is trusted only if the transaction completed before the copy was made. Otherwise its other markers may lie
// beyond the log end offsets, and its consumer offsets are missing from the copy.
func (c *Catalog) committed(w partlog.Writer, marker partlog.Outcome) bool {
	if newest, known := c.LatestTxns[w.Producer]; known && w.Turn == newest.Turn {
		return newest.Outcome == partlog.Commit
	}
	return marker == partlog.Commit && c.endedBefore(w)
}

// endedBefore reports whether a transaction completed before the catalog was copied, which a newer transaction of the same
// producer id proves. Its markers then lie below the log end offsets.
func (c *Catalog) endedBefore(w partlog.Writer) bool {
	if newest, known := c.LatestTxns[w.Producer]; known {
		return w.Turn < newest.Turn
	}
	return !w.NoOlderThan(c.NextWriter)
}
