package apply

import (
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/store"
)

// A quarantined replica normally keeps nothing in the Raft log. But its broker may never have got a batch that was acknowledged, and
// the other replicas may be quarantined too. The lane that promised such a batch, or saw it refused, therefore keeps its entry.

// mustKeep returns the first such batch, when a quarantine begins.
func (l *lane) mustKeep() store.Kept {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := l.f.cache.checkpointIndex.Load() + 1
	switch saved := l.refusal.saved; {
	case saved != nil && saved.Details != nil && saved.Details.Certain:
		return store.Kept{Index: max(saved.Index, first), Offset: saved.Offset}
	case l.clients.promises.End > l.progress.maxAcked:
		return store.Kept{Index: max(l.progress.oldest, first), Offset: l.progress.maxAcked}
	}
	return store.Kept{}
}

// keep holds back the checkpoint until releaseKept lets it go. l.mu is held.
func (l *lane) keep(k store.Kept) {
	l.quarantine.keeps = k
	if k.Index == 0 {
		return
	}
	l.f.promises.keeping.Store(true)
	l.a.log.Warn("keeping acknowledged records of a quarantined partition in the raft log, until another broker has them on disk",
		"topic", l.name, "partition", l.tp.Partition, "group", l.f.id, "offset", k.Offset)
}

// releaseKept lets the checkpoint pass the kept batches that need no keeping any more. Only the flusher calls it.
func (f *feeder) releaseKept() {
	if !f.promises.keeping.Swap(false) {
		return
	}
	f.mu.Lock()
	lanes := slices.Collect(maps.Values(f.lanes))
	f.mu.Unlock()

	for _, l := range lanes {
		l.mu.Lock()
		kept, upTo := l.quarantine.keeps, l.quarantine.index
		l.mu.Unlock()
		if kept.Index == 0 {
			continue
		}

		isOver := l.needsNoKeeping(kept, max(kept.Index, upTo))
		l.mu.Lock()
		if isOver && l.quarantine.keeps == kept && l.quarantine.index == upTo {
			l.quarantine.keeps = store.Kept{}
		} else {
			f.promises.keeping.Store(true)
		}
		l.mu.Unlock()
	}
}

// needsNoKeeping reports whether the batches were released before a restart, given up by an operator, or are on another broker's disk.
// No lock is held, because Config.AnotherDurable may call this applier.
func (l *lane) needsNoKeeping(kept store.Kept, upTo uint64) bool {
	isGivenUp := slices.ContainsFunc(l.a.lost.get().Of(l.tp), func(r fsm.Loss) bool { return r.To > kept.Offset })
	return kept.Index <= l.f.cache.checkpointIndex.Load() || isGivenUp || l.a.cfg.AnotherDurable(l.f.id, upTo)
}
