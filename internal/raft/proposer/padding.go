package proposer

import (
	"github.com/hashicorp/raft"

	"lockstep/fsm"
)

// applyPadded gives an entry to Raft. hashicorp/raft reads a fixed number of entries for a follower, whatever their size.
// So an entry above Config.PadAbove gets empty ones on both sides, and wherever such a read begins, it fits the memory
// budget. That holds for every later leader too.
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
