package apply

import (
	"errors"
	"path/filepath"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/store"
)

// StoredDiverged returns Applier.Diverged for the data_dir of a stopped node.
func StoredDiverged(dataDir string) (func(fsm.TP) bool, error) {
	path := filepath.Join(dataDir, store.FileName)
	if err := store.CheckExists(path); err != nil { // an empty file would hide the loss from the next start
		return nil, err
	}
	file, err := store.Open(path)
	if err != nil {
		return nil, err
	}

	quarantines, err := store.OpenQuarantines(file)
	if err := errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	return func(tp fsm.TP) bool {
		q, _ := quarantines.Get(tp)
		return q.Reason == divergedReason
	}, nil
}
