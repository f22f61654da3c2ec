package apply

import (
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/repair"
)

// mayContinue reports whether the broker's log, which ends inside a committed batch, may be continued with the rest of that batch.
// There are two legitimate cases. An empty log can end inside a batch if a power cut lost the batch but kept the log start offset.
// A compacted log can be an unfinished copy, or end with the first parts of a split batch (keyless.go). Each part is a batch of
// its own, with the producer id, epoch and sequence numbers of the original.
func (conn *connection) mayContinue(it *backlog.Item) bool {
	if conn.start == conn.end {
		return true
	}
	return conn.p.l.compacted.Load() && conn.last != nil && partlog.LastOffset(conn.last)+1 == conn.end && it.Continues(partlog.Of(conn.last))
}

// appendRest replaces the first pending batch with the part of it that the broker does not have yet.
func (conn *connection) appendRest() error {
	p := conn.p
	it := &p.pending[0]
	made, err := it.From(p.l.tp.Topic, conn.end)
	if err != nil {
		return repair.CauseDivergent.Errorf("the broker's log ends at offset %d, inside the committed batch %d+%d, which cannot be split: %v",
			conn.end, it.Base, it.Count, err)
	}
	rest := it.Part(made)
	freed := backlog.Load{Bytes: it.Size() - rest.Size(), Pinned: int64(it.Pinned)}
	p.pending[0] = rest
	conn.countAgreed()
	p.last = nil // the broker's last batch is only a part of a committed batch
	p.advance(conn.end, freed)
	return nil
}
