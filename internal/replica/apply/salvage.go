package apply

import (
	"context"

	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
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

// addSalvage adds the Salvage, if any, to the status of a quarantined or copying partition.
func (l *lane) addSalvage(s *laneState, p *PartitionStatus) {
	if s.condition.state != replicastate.Quarantined && s.condition.state != replicastate.Copying {
		return
	}
	if left := l.a.fetcher.Salvage(l.tp); left != nil {
		short := left.Kept < s.progress.everVisible() || l.f.promises.orphaned.Load() > 0
		p.Salvage = &Salvage{*left, short}
		p.Reason += LastReplicaHint
	}
}

// examine finds out in the background how much of a quarantined replica is intact, unless its rebuild has begun.
func (l *lane) examine(ctx context.Context, reason string) {
	if !l.a.notes.Quarantines.Rebuilding(l.tp.Topic) {
		l.a.wg.Go(func() { l.a.fetcher.Examine(ctx, repairLane{l}, repair.CauseOf(reason)) })
	}
}
