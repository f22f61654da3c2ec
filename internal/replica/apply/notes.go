package apply

import (
	"errors"
	"fmt"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/repair"
)

// notes are the tables in bindings.db: the per-partition state that must survive a restart.
type notes struct {
	file *store.File

	// truncations has each partition's truncations. When the Raft log is replayed after a restart, a refused batch is read before
	// the entry that truncates it. This table keeps the batch from reaching the broker, which might accept it now.
	truncations *store.Table[fsm.TP, backlog.Truncations]
	// refusals has each partition's newest rejected batch. A leader's snapshot may skip that batch's entry before it is
	// truncated. Then only this table says that the broker never had it. The row is deleted before this node reports that the
	// broker accepted the batch after all.
	refusals *store.Table[fsm.TP, *storedRefusal]
	// copied is the Raft index up to which a copy from a peer was complete. If a leader's snapshot replaced entries, the broker
	// may have got their batches by that copy. It is written before the partition is served.
	copied      *store.Table[fsm.TP, uint64]
	flat        *store.Table[fsm.TP, uint64] // end of the part copied without its transactions; see flatcopy.go
	quarantines *store.Quarantines
	// attempts has the newest attempt to write a marker whose outcome was unknown; see markers.go.
	attempts *store.Table[fsm.TP, storedAttempt]
	// returned has the partitions whose files disappeared from the broker and came back; see returned.go.
	returned *store.Table[fsm.TP, storedReturn]
	// independent and conflicts record how far each compacted replica is trusted when keys differ; see package repair.
	independent *store.Table[fsm.TP, bool]
	conflicts   *store.Table[fsm.TP, repair.StoredConflict]
	// uncomparedKeys has the partitions whose keys must be compared with a peer's; see keyproof.go.
	uncomparedKeys *store.Table[fsm.TP, struct{}]
	keysMu         sync.Mutex // held while a lane's keyComparison and uncomparedKeys change together
}

// open opens the file and reads the notes. The caller closes the file, also after an error.
func (n *notes) open(path string) (err error) {
	if n.file, err = store.Open(path); err != nil {
		return fmt.Errorf("open the database of topic bindings: %w", err)
	}
	if n.truncations, err = store.OpenTable[fsm.TP](n.file, "cuts", store.JSON[backlog.Truncations]()); err != nil {
		return err
	}
	if n.refusals, err = store.OpenTable[fsm.TP](n.file, "turned-away", store.JSON[*storedRefusal]()); err != nil {
		return err
	}
	if n.copied, err = store.OpenTable[fsm.TP](n.file, "wholes", store.Binary[uint64]()); err != nil {
		return err
	}
	if n.flat, err = store.OpenTable[fsm.TP](n.file, "flat", store.Binary[uint64]()); err != nil {
		return err
	}
	if n.uncomparedKeys, err = store.OpenTable[fsm.TP](n.file, "unproved", store.Binary[struct{}]()); err != nil {
		return err
	}
	if n.attempts, err = store.OpenTable[fsm.TP](n.file, "attempts", store.JSON[storedAttempt]()); err != nil {
		return err
	}
	if n.returned, err = store.OpenTable[fsm.TP](n.file, "returned", store.JSON[storedReturn]()); err != nil {
		return err
	}
	if n.independent, err = store.OpenTable[fsm.TP](n.file, "independent", store.JSON[bool]()); err != nil {
		return err
	}
	if n.conflicts, err = store.OpenTable[fsm.TP](n.file, "conflicts", store.JSON[repair.StoredConflict]()); err != nil {
		return err
	}
	n.quarantines, err = store.OpenQuarantines(n.file)
	return err
}

// forgetClosed deletes the rows of deleted partitions, in one write for each table.
func (n *notes) forgetClosed(tps []fsm.TP) error {
	return errors.Join(n.truncations.Delete(tps...), n.refusals.Delete(tps...), n.copied.Delete(tps...), n.uncomparedKeys.Delete(tps...),
		n.attempts.Delete(tps...), n.flat.Delete(tps...), n.returned.Delete(tps...), n.independent.Delete(tps...), n.conflicts.Delete(tps...))
}
