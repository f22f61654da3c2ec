package apply

import (
	"fmt"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
)

// When a log with transactions is copied from a peer, the copy begins with a flat part. In the flat part, committed records are
// stored as non-transactional batches under a reserved producer id, called the copy producer (see
// internal/replica/repair/flat.go). The broker sees no transaction in the flat part, so its last stable offset may be higher than
// the committed one.
//
// notes.Flat stores the offset at which the flat part ends. Every batch that the broker was sent below this offset is the copy
// producer's, and no batch above it is.

// noteFlatEnd updates notes.Flat before an item is sent.
func (p *pipe) noteFlatEnd(it *backlog.Item) error {
	l := p.l
	flatEnd := l.copied.flatEnd.Load()
	if !it.ByCopyProducer() && it.Base >= flatEnd {
		return nil // clients' batches take no lock
	}

	return l.setFlatEnd(it.FlatEndAfter(flatEnd, l.view().progress.target))
}

func (r repairLane) SetFlatEnd(end int64) error { return r.l.setFlatEnd(end) }

// setFlatEnd stores where the flat part ends. Only the goroutine that writes the replica calls it.
func (l *lane) setFlatEnd(end int64) error {
	if end == (repairLane{l}).FlatEnd() {
		return nil
	}
	if err := l.a.notes.Flat.PutTogether(l.tp, uint64(end)); err != nil {
		return fmt.Errorf("store where a flat copy ends (check the disk of data_dir): %w", err)
	}
	l.copied.flatEnd.Store(end)
	return nil
}

// lastOfFlatPart returns a substitute for the broker's last batch, if the copy producer wrote that batch and it has since been
// deleted. The batch can be gone because a lane that reconnects deletes the fillers of an interrupted copy.
func (l *lane) lastOfFlatPart(end int64) kafkawire.Batch {
	if end == 0 || end > (repairLane{l}).FlatEnd() {
		return nil
	}
	it, _ := partlog.Position{Offset: end - 1, Flat: true}.NewFiller(l.tp.Topic, 1) // one offset always fits
	return it.Batch
}

func (r repairLane) Unhashed() int64 { return r.l.adopted.unhashed }

func (r repairLane) FlatEnd() int64 { return r.l.copied.flatEnd.Load() }

func (r repairLane) HadTransactions() (had bool) {
	r.read(func(p *fsm.Partition) { had = p.HadTransactions() })
	return had || r.Unhashed() > 0
}

func (r repairLane) Stability() (s repair.Stability) {
	r.read(func(p *fsm.Partition) { s = repair.Stability{Stable: p.StableOffset(), End: p.NextOffset} })
	return s
}

// read calls fn with the feeder's state of the partition, if it has one.
func (r repairLane) read(fn func(*fsm.Partition)) {
	f := r.l.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.machine != nil && f.machine.Partitions[r.l.tp] != nil {
		fn(f.machine.Partitions[r.l.tp])
	}
}
