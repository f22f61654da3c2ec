package apply

import (
	"context"

	"lockstep/fsm"
)

// Remains is what this node knows about its broker's log of a partition, for a topic that is to be adopted again.
type Remains struct {
	Served  bool // the log is correct
	Damaged bool // it is quarantined, or needs records that are no longer in the Raft log
	// Intact is the offset below which a damaged log equals the committed one. It is -1 until the log has been read.
	Intact int64
	// Acknowledged is above every offset that this process has acknowledged or shown to a consumer.
	Acknowledged int64
	// EverAcknowledged is what NoteAcknowledged has stored, or nil.
	EverAcknowledged *int64
}

// Remains describes a topic's partitions, by their number. Any goroutine may call it after Open.
func (a *Applier) Remains(topic uint64) map[int32]Remains {
	all := make(map[int32]Remains)
	for _, l := range a.lanesOf(topic) {
		stored, _ := a.notes.quarantines.Get(l.tp)
		r := Remains{Intact: -1, EverAcknowledged: stored.Acknowledged}
		if left := a.fetcher.Salvage(l.tp); left != nil {
			r.Intact = left.Intact
		}

		l.mu.Lock()
		r.Served = l.serves()
		r.Damaged = l.shown.state.quarantined() || l.shown.state == StateCopying
		r.Acknowledged = l.shownToClients()
		l.mu.Unlock()
		all[l.tp.Partition] = r
	}
	return all
}

// shownToClients returns Remains.Acknowledged. l.mu is held.
func (l *lane) shownToClients() int64 { return max(l.progress.maxAcked, l.clients.promises.End) }

// NoteAcknowledged stores how far the only node of a cluster has acknowledged a quarantined partition. After a restart, the
// entries that it never acknowledged would look like the others. earlier is the log end offset at the beginning of this term.
func (a *Applier) NoteAcknowledged(tp fsm.TP, earlier int64) error {
	a.mu.RLock()
	l := a.lanes[tp]
	a.mu.RUnlock()
	if l == nil {
		return nil
	}

	l.mu.Lock()
	end := max(earlier, l.shownToClients())
	l.mu.Unlock()
	return a.notes.quarantines.NoteAcknowledged(tp, end)
}

// ReleaseTopic quarantines all partitions of a topic for good, and keeps the broker's topic when this topic id is deleted.
func (a *Applier) ReleaseTopic(ctx context.Context, topic uint64) error {
	return a.topics.ReleaseTopic(ctx, topic)
}
