package catchup

import (
	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/kafkawire"
)

// Position is where a Reader continues. If Next is below End, the Reader first gets the batches between the two from the spool or
// from a peer. It then reads the Raft log after Index.
type Position struct {
	Index uint64         // a Raft entry, usually that of a checkpoint
	State *fsm.Partition // the partition after that entry, without what was truncated later; nil: it is empty. It is never modified.

	Next     int64           // the next offset to push
	Last     kafkawire.Batch // the broker's batch that ends at Next, not compared yet; nil: none
	LostFrom *int64          // where the log of a broker that has lost batches ends; nil: it only lags

	inCheckpoint bool      // State is from the checkpoint. An adopted state belongs to a later entry.
	read         readEntry // how far the Raft log was read
}

// readEntry is a Raft entry, and the partition's log end offset after it, regardless of later truncations.
type readEntry struct {
	index  uint64
	offset int64
}

// AtCheckpoint returns the position that follows a checkpoint. adopted is the partition's state at its adoption, which counts if the
// checkpoint is older than the partition. It is nil for a partition that begins empty.
func AtCheckpoint(checkpoint *fsm.Group, tp fsm.TP, adopted *fsm.Partition, later backlog.Truncations) *Position {
	at := &Position{Index: checkpoint.Index, State: adopted}
	if p := checkpoint.Partitions[tp]; p != nil {
		at.State = p
		at.inCheckpoint = true
	}
	at.read = readEntry{index: at.Index, offset: at.End()}
	if at.State != nil {
		at.State = later.After(at.State, at.Index)
	}
	at.Next = at.End()
	return at
}

// Before returns the position of a batch that is in the Raft log.
func Before(it *backlog.Item) *Position {
	previous := readEntry{index: it.Index - 1, offset: it.Base}
	return &Position{Index: previous.index, Next: previous.offset, read: previous}
}

// End returns the log end offset of State.
func (at *Position) End() int64 {
	if at.State == nil {
		return 0
	}
	return at.State.NextOffset
}

// Reached returns the last Raft entry that was read, and the partition's log end offset after it.
func (at *Position) Reached() (index uint64, offset int64) {
	return at.read.index, at.read.offset
}

// Oldest returns the first Raft entry whose batches the broker may be missing. A batch that must be copied from a peer can belong
// to any entry up to the checkpoint.
func (at *Position) Oldest() uint64 {
	if at.inCheckpoint && at.Next < at.End() {
		return max(at.Index, 1)
	}
	return at.Index + 1
}
