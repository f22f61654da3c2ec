package apply

import (
	"math"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/store"
)

// A quarantined replica normally keeps nothing in the Raft log. But its broker may never have got a batch that was acknowledged, and
// the other replicas may be quarantined too. The lane that promised such a batch, or saw it refused, therefore keeps its entry.

// mustKeep returns the first such batch, when a quarantine begins.
func (l *lane) mustKeep() store.Kept {
	s := l.view()
	first := l.f.cache.checkpointIndex.Load() + 1
	switch saved := s.refusal.saved; {
	case saved.IsCertain():
		return store.Kept{Index: max(saved.Index, first), Offset: saved.Offset}
	case s.progress.promised > s.progress.maxAcked:
		return store.Kept{Index: max(s.progress.oldest, first), Offset: s.progress.maxAcked}
	}
	return store.Kept{}
}

// keepsEntry reports whether the quarantine holds back a checkpoint at index.
func (q *quarantine) keepsEntry(index uint64) bool {
	return q.keeps.Index > 0 && q.keeps.Index <= index && !q.released.Load()
}

// noteKept tells releaseKept of a quarantine that has begun.
func (l *lane) noteKept(q *quarantine) {
	if q.keeps.Index == 0 {
		return
	}
	l.f.promises.keeping.Store(true)
	l.a.log.Warn("keeping acknowledged records of a quarantined partition in the raft log, until another broker has them on disk",
		"topic", l.name, "partition", l.tp.Partition, "group", l.f.id, "offset", q.keeps.Offset)
}

// releaseKept lets the checkpoint pass the kept batches that need no keeping any more. Only the flusher calls it.
func (f *feeder) releaseKept() {
	if !f.promises.keeping.Swap(false) {
		return
	}
	for _, l := range f.exceptions.all() {
		q := l.view().quarantine()
		if q == nil || !q.keepsEntry(math.MaxUint64) {
			continue
		}
		if l.needsNoKeeping(q.keeps, max(q.keeps.Index, q.index)) {
			q.released.Store(true)
		} else {
			f.promises.keeping.Store(true)
		}
	}
}

// needsNoKeeping reports whether the batches were released before a restart, given up by an operator, or are on another broker's disk.
// No lock is held, because Config.AnotherDurable may call this applier.
func (l *lane) needsNoKeeping(kept store.Kept, upTo uint64) bool {
	isGivenUp := slices.ContainsFunc(l.a.lost.get().Of(l.tp), func(r fsm.Loss) bool { return r.To > kept.Offset })
	return kept.Index <= l.f.cache.checkpointIndex.Load() || isGivenUp || l.a.cfg.AnotherDurable(l.f.id, upTo)
}
