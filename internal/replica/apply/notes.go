package apply

import (
	"errors"
	"fmt"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/store"
)

// notes are the tables in bindings.db: what a node must remember about partitions across a restart.
type notes struct {
	file *store.File

	// truncations of each partition. After a restart, the feeder reads a refused batch before its
	// truncation. The broker must not get that batch, even if it would accept it now.
	truncations *store.Table[fsm.TP, backlog.Truncations]
	// refusals are the newest refused batches. A leader's snapshot may carry the node past such a batch before its
	// truncation. Then only this table says that the broker never had it. The row is deleted before the lane reports
	// that the broker accepted the batch after all.
	refusals *store.Table[fsm.TP, *storedRefusal]
	// copied says up to which entry a partition's copy was complete. It matters if a leader's
	// snapshot replaced entries: a copy may have brought their batches to the broker. It is written
	// before the partition is served.
	copied      *store.Table[fsm.TP, uint64]
	flat        *store.Table[fsm.TP, uint64] // where the flat part of a copy ends; see flatcopy.go
	quarantines *store.Quarantines
	// attempts are the newest attempts of markers that were in doubt; see markers.go.
	attempts *store.Table[fsm.TP, storedAttempt]
	// unproved are the partitions whose keys must be compared with a peer's; see keyproof.go.
	unproved *store.Table[fsm.TP, struct{}]
	proving  sync.Mutex // held while a lane's keyProof and unproved change together
}

// open opens the file and reads the notes. The caller closes the file, also after an error.
func (n *notes) open(path string) (err error) {
	if n.file, err = store.Open(path); err != nil {
		return fmt.Errorf("open the bindings of topics to the broker's: %w", err)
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
	if n.unproved, err = store.OpenTable[fsm.TP](n.file, "unproved", store.Binary[struct{}]()); err != nil {
		return err
	}
	if n.attempts, err = store.OpenTable[fsm.TP](n.file, "attempts", store.JSON[storedAttempt]()); err != nil {
		return err
	}
	n.quarantines, err = store.OpenQuarantines(n.file)
	return err
}

// forgetClosed deletes the rows of deleted partitions, in one write for each table.
func (n *notes) forgetClosed(tps []fsm.TP) error {
	return errors.Join(n.truncations.Delete(tps...), n.refusals.Delete(tps...), n.copied.Delete(tps...), n.unproved.Delete(tps...),
		n.attempts.Delete(tps...), n.flat.Delete(tps...))
}
