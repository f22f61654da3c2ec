// Package notes has the tables of bindings.db: what a node must remember about its broker's replicas across a restart. The names of
// the tables and of their fields are part of the format of data_dir.
package notes

import (
	"errors"
	"fmt"
	"path/filepath"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/repair"
)

// Tables are the notes about partitions. Any goroutine may use them after Open.
type Tables struct {
	File *store.File

	// Truncations has each partition's truncations. When the Raft log is replayed after a restart, a refused batch is read before
	// the entry that truncates it. This table keeps the batch from reaching the broker, which might accept it now.
	Truncations *store.Table[fsm.TP, backlog.Truncations]
	// Refusals has each partition's newest rejected batch. A leader's snapshot may skip that batch's entry before it is
	// truncated. Then only this table says that the broker never had it. The row is deleted before this node reports that the
	// broker accepted the batch after all.
	Refusals *store.Table[fsm.TP, *Refusal]
	// Copied is the Raft index up to which a copy from a peer was complete. If a leader's snapshot replaced entries, the broker
	// may have got their batches by that copy. It is written before the partition is served.
	Copied      *store.Table[fsm.TP, uint64]
	Flat        *store.Table[fsm.TP, uint64] // end of the part copied without its transactions; see apply/flatcopy.go
	Quarantines *store.Quarantines
	// Attempts has the newest attempt to write a marker whose outcome was unknown; see apply/markers.go.
	Attempts *store.Table[fsm.TP, Attempt]
	// Returned has the partitions whose files disappeared from the broker and came back; see apply/returned.go.
	Returned *store.Table[fsm.TP, Return]
	// Independent and Conflicts record how far each compacted replica is trusted when keys differ; see package repair.
	Independent *store.Table[fsm.TP, bool]
	Conflicts   *store.Table[fsm.TP, repair.StoredConflict]
	// UncomparedKeys has the partitions whose keys must be compared with a peer's; see apply/keyproof.go.
	UncomparedKeys *store.Table[fsm.TP, struct{}]
}

// Open opens the file and reads the notes. The caller calls Close, also after an error.
func (n *Tables) Open(dataDir string) (err error) {
	if n.File, err = store.Open(filepath.Join(dataDir, store.FileName)); err != nil {
		return fmt.Errorf("open the database of topic bindings: %w", err)
	}
	if n.Truncations, err = store.OpenTable[fsm.TP](n.File, "cuts", store.JSON[backlog.Truncations]()); err != nil {
		return err
	}
	if n.Refusals, err = store.OpenTable[fsm.TP](n.File, "turned-away", store.JSON[*Refusal]()); err != nil {
		return err
	}
	if n.Copied, err = store.OpenTable[fsm.TP](n.File, "wholes", store.Binary[uint64]()); err != nil {
		return err
	}
	if n.Flat, err = store.OpenTable[fsm.TP](n.File, "flat", store.Binary[uint64]()); err != nil {
		return err
	}
	if n.UncomparedKeys, err = store.OpenTable[fsm.TP](n.File, "unproved", store.Binary[struct{}]()); err != nil {
		return err
	}
	if n.Attempts, err = store.OpenTable[fsm.TP](n.File, "attempts", store.JSON[Attempt]()); err != nil {
		return err
	}
	if n.Returned, err = store.OpenTable[fsm.TP](n.File, "returned", store.JSON[Return]()); err != nil {
		return err
	}
	if n.Independent, err = store.OpenTable[fsm.TP](n.File, "independent", store.JSON[bool]()); err != nil {
		return err
	}
	if n.Conflicts, err = store.OpenTable[fsm.TP](n.File, "conflicts", store.JSON[repair.StoredConflict]()); err != nil {
		return err
	}
	n.Quarantines, err = store.OpenQuarantines(n.File)
	return err
}

// Close closes the file, if Open has opened it.
func (n *Tables) Close() error {
	if n.File == nil {
		return nil
	}
	return n.File.Close()
}

// Forget deletes the rows of deleted partitions, in one write for each table.
func (n *Tables) Forget(tps []fsm.TP) error {
	return errors.Join(n.Truncations.Delete(tps...), n.Refusals.Delete(tps...), n.Copied.Delete(tps...), n.UncomparedKeys.Delete(tps...),
		n.Attempts.Delete(tps...), n.Flat.Delete(tps...), n.Returned.Delete(tps...), n.Independent.Delete(tps...), n.Conflicts.Delete(tps...))
}

// QuarantineCounts counts the quarantines since the start, by cause. It may be called before Open.
func (n *Tables) QuarantineCounts() map[repair.Cause]uint64 {
	out := make(map[repair.Cause]uint64)
	for _, c := range repair.Causes() {
		out[c] = 0
		if n.Quarantines != nil {
			out[c] = n.Quarantines.Count(c)
		}
	}
	return out
}

// Attempt is the persisted number of the newest retry that the broker may have received for a marker.
type Attempt struct {
	partlog.Writer
	Attempt int `json:"attempt"`
}

// Batch is apply.Batch.
type Batch struct {
	TP     fsm.TP `json:"tp"`
	Offset int64  `json:"offset"`
	Index  uint64 `json:"index,omitempty"`
}

// Refusal is a refused batch, with what its truncation needs.
type Refusal struct {
	Batch
	Details *RefusalDetails `json:"as,omitempty"`
}

// IsCertain reports whether there is a refusal, and its batch may have been acknowledged.
func (r *Refusal) IsCertain() bool { return r != nil && r.Details != nil && r.Details.Certain }

// RefusalDetails has the fields of apply.Refusal that a Batch lacks.
type RefusalDetails struct {
	Hash     uint64 `json:"hash"`
	Sequence int32  `json:"sequence"`
	Code     int16  `json:"code"`
	Message  string `json:"message,omitempty"`
	Certain  bool   `json:"certain,omitempty"`
}
