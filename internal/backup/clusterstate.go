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

// Cluster is what the uploader reads. Any goroutine may call its methods.
type Cluster interface {
	// Catalog returns a copy of the cluster's metadata that includes every change acknowledged before the call.
	Catalog(ctx context.Context) (*Catalog, error)
	// Logs returns the bounds of the committed logs. It omits those of a Raft group without a leader, and then also returns an
	// error.
	Logs(ctx context.Context) (map[fsm.TP]Log, error)
	// Sources returns the nodes that may serve a partition, the best first.
	Sources(tp fsm.TP) []int32
	Read(ctx context.Context, node int32, tp fsm.TP, from int64) (repair.Stretch, error)
	// Note commits the backup's bookkeeping to the catalog. It may be committed despite an error.
	Note(ctx context.Context, notes fsm.BackupNotes) error
	// Now returns the cluster's time, and whether a majority agrees with it.
	Now() (time.Time, bool)
}

// Catalog is a copy of the catalog.
type Catalog struct {
	Origin string       // see format.ClusterFolder
	State  format.State // without Partitions, Skipped and ShareOffsets
	// Turns has the newest transaction of each broker-side producer id. The next transaction gets NextWriter.
	Turns      map[int64]Turn
	NextWriter partlog.Writer

	Notes      fsm.BackupNotes
	KeepsNotes bool             // the feature level allows Notes
	Places     map[int32]string // identifies each member's data_dir; "" for one that has not announced it
	Moved      map[int32]bool   // whether data_dir had changed at a member's last start, if announced
}

// Turn is a transaction's sequence number within its producer id, and its outcome if decided.
type Turn struct {
	Turn    int16
	Outcome partlog.Outcome
}

// Log describes a partition's committed log. Peers exchange it as JSON.
type Log struct {
	TP       fsm.TP `json:"tp"`
	Start    int64  `json:"s,omitempty"`
	End      int64  `json:"e,omitempty"`
	Hash     uint64 `json:"h,omitempty"`
	Unhashed int64  `json:"u,omitempty"` // see fsm.Adopted
	// FromHash is the log's running hash at From, the first offset at which it is known.
	From     int64  `json:"f,omitempty"`
	FromHash uint64 `json:"fh,omitempty"`
	// ShareOffsets are the start offsets of its share groups. They were read before End.
	ShareOffsets []format.Entry[format.Bytes, int64] `json:"q,omitempty"`
}

// clusterState is the input of a point: the catalog, and the bounds of the logs.
type clusterState struct {
	*Catalog
	at      time.Time
	logs    map[fsm.TP]Log
	missing error          // why some logs are not there
	shares  map[fsm.TP]Log // for the start offsets of share groups
}

// clusterState returns a state whose log starts were all read before its catalog. A consumer may commit, and then delete
// what it has read: a later log start would drop records that the point's offsets still need.
func (u *Uploader) clusterState(ctx context.Context) (*clusterState, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	c, err := readClusterState(ctx, u.cluster)
	if err == nil && u.noteStarts(c) {
		c, err = readClusterState(ctx, u.cluster)
	}
	if err != nil {
		return nil, err
	}
	for tp, log := range c.logs {
		if log.Start > u.starts[tp] {
			log.Start = u.starts[tp]
			c.logs[tp] = log
		}
	}
	moved, err := u.book.follow(c.Catalog)
	if moved && u.session != nil {
		u.session.stale = true
	}
	return c, err
}

// noteStarts reports whether a log start has moved since the last call.
func (u *Uploader) noteStarts(c *clusterState) (moved bool) {
	if u.starts == nil {
		u.starts = make(map[fsm.TP]int64)
	}
	maps.DeleteFunc(u.starts, func(tp fsm.TP, _ int64) bool { return c.State.Topics[tp.Topic].Partitions == 0 })
	for tp, log := range c.logs {
		if log.Start != u.starts[tp] && c.State.Topics[tp.Topic].Partitions > 0 {
			u.starts[tp], moved = log.Start, true
		}
	}
	return moved
}

// readClusterState copies the catalog first, and then asks for the log ends. So every record that an offset or a commit
// of that copy refers to lies below an end.
func readClusterState(ctx context.Context, cluster Cluster) (c *clusterState, err error) {
	c = new(clusterState)
	c.at, _ = cluster.Now()

	c.Catalog, err = cluster.Catalog(ctx)
	if err == nil && c.hasDeadLetterTopics() {
		// A start offset refers to dead letters in another partition, whose topic may be new. So it is read before both.
		early, cancel := context.WithTimeout(ctx, clusterTimeout/4)
		c.shares, _ = cluster.Logs(early) // shareOffsets makes up for missing partitions
		cancel()

		c.Catalog, err = cluster.Catalog(ctx)
	}

	if err == nil && c.logs == nil {
		c.logs, c.missing = cluster.Logs(ctx)
	}
	if c.shares == nil {
		c.shares = c.logs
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

// shareOffsets returns the share groups' start offsets. A partition whose leader did not respond keeps the last ones.
func (c *clusterState) shareOffsets(last map[format.GroupPlace]int64) map[format.GroupPlace]int64 {
	all := cloneMap(last)
	maps.DeleteFunc(all, func(at format.GroupPlace, _ int64) bool {
		_, responded := c.shares[fsm.TP(at.Place)]
		return responded || c.State.Topics[at.Topic].Partitions == 0
	})

	// Without any start offset a restored group would skip its backlog, so one that was read late is better than none.
	for _, logs := range []map[fsm.TP]Log{c.shares, c.logs} {
		for tp, log := range logs {
			for _, q := range log.ShareOffsets {
				at := format.GroupPlace{Group: q.Key, Place: format.Place(tp)}
				if _, has := all[at]; !has && c.State.Topics[tp.Topic].Partitions > 0 {
					all[at] = q.Value
				}
			}
		}
	}
	return all
}

// committed reports whether a transaction counts as committed at this copy of the catalog. marker, its outcome in one partition,
// is trusted only if the transaction completed before the copy. Otherwise other markers may lie above the log ends, and the copy
// lacks its consumer offsets.
func (c *Catalog) committed(w partlog.Writer, marker partlog.Outcome) bool {
	if newest, known := c.Turns[w.Producer]; known && w.Turn == newest.Turn {
		return newest.Outcome == partlog.Commit
	}
	return marker == partlog.Commit && c.endedBefore(w)
}

// endedBefore reports whether a transaction is older than the newest that the copy has. Its markers then
// lie below the log ends.
func (c *Catalog) endedBefore(w partlog.Writer) bool {
	if newest, known := c.Turns[w.Producer]; known {
		return w.Turn < newest.Turn
	}
	return !w.NoOlderThan(c.NextWriter)
}
