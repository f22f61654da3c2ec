package proposer

import (
	"github.com/hashicorp/raft"

	"lockstep/fsm"
)

// applyPadded gives an entry to Raft. hashicorp/raft reads a fixed number of entries for a follower, whatever their size. An
// entry larger than Config.PadAbove is therefore surrounded by empty entries, so that such a read fits the memory budget wherever
// it begins. The padding is in the log, so it protects later leaders too.
func (pr *Proposer) applyPadded(entry []byte) (f raft.ApplyFuture, term uint64) {
	pr.pad(len(entry))
	f, term = pr.cfg.Apply(entry)
	pr.pad(len(entry))
	return f, term
}

func (pr *Proposer) pad(entryBytes int) {
	if pr.cfg.PadAbove == 0 {
		return
	}

	for range (entryBytes - 1) / pr.cfg.PadAbove {
		pr.cfg.Apply(fsm.EncodeEntry(0, nil)) // nothing depends on its outcome
	}
}
