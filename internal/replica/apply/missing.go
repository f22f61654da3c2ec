package apply

import "lockstep/fsm"

// Missing returns the partitions of a Raft group for which the local broker is not known to have every batch up to the entry at
// index due. all is set instead if this node has not read the Raft log that far. Any goroutine may call it after Open.
func (a *Applier) Missing(group uint32, due uint64) (partitions []fsm.TP, all bool) {
	f := a.feeders[group]
	if f == nil {
		return nil, true
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cursor < due || f.suspension.unloaded {
		return nil, true
	}

	for tp, l := range f.lanes {
		part := f.machine.Partitions[tp]
		if l.misses(due, part != nil && part.NextOffset == 0) {
			partitions = append(partitions, tp)
		}
	}
	return partitions, false
}

// misses reports whether the broker may be missing a batch of an entry up to index due. unwritten says that the partition has
// never had a record.
func (l *lane) misses(due uint64, unwritten bool) bool {
	oldest, offline := l.status()
	if offline == nil {
		return !unwritten && oldest > 0 && oldest <= due
	}

	if state := State(offline.State); state != StateOpening && state != StateConnecting {
		return true
	}

	// The broker's log has not been compared yet. That is harmless only while nothing is due, as in a new topic.
	return !unwritten && (oldest <= due || !l.startsEmpty())
}

// startsEmpty reports whether the oldest batch that the lane waits for is the partition's first.
func (l *lane) startsEmpty() bool {
	p := l.view().progress
	return p.maxAcked == 0 && p.prevBatch.End() == 0 && p.target == 0
}
