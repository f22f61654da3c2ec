package apply

import (
	"context"

	"lockstep/internal/replica/repair"
)

// Salvage describes the intact part of the local replica when no other node has a complete one.
type Salvage struct {
	repair.Salvage
	// Short is true if the broker lacks batches that it has stored, or that its node may have promised, since the node started.
	Short bool `json:"short,omitempty"`
}

// LastReplicaHint is appended to the status reason of a partition that has a Salvage.
const LastReplicaHint = "; no other node has a complete replica: " +
	"bring back a node that has one, restore a broker's earlier files, or see lockstep accept-loss"

// addSalvage adds the Salvage, if any, to the status of a quarantined or copying partition. l.mu is held.
func (l *lane) addSalvage(p *PartitionStatus) *PartitionStatus {
	if s := State(p.State); s != StateQuarantined && s != StateCopying {
		return p
	}
	if left := l.a.fetcher.Salvage(l.tp); left != nil {
		short := left.Kept < max(l.progress.maxAcked, l.clients.promises.End) || l.f.promises.orphaned.Load() > 0
		p.Salvage, p.Reason = &Salvage{*left, short}, p.Reason+LastReplicaHint
	}
	return p
}

// examine finds out how much of a quarantined replica is intact, until stop is called or its rebuild begins.
func (l *lane) examine(reason string) (stop func()) {
	ctx, stop := context.WithCancel(l.ctx)
	l.mu.Lock()
	l.quarantine.stopExamining = stop
	l.mu.Unlock()
	if !l.a.notes.Quarantines.Rebuilding(l.tp.Topic) {
		l.a.wg.Go(func() { l.a.fetcher.Examine(ctx, repairLane{l}, repair.CauseOf(reason)) })
	}
	return stop
}
