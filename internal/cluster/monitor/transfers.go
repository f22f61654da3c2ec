package monitor

import (
	"context"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// A leader refuses batches while Raft transfers leadership, and their producers ask for Metadata at once. One that is told the old
// leader, or none, waits out its backoff: 5 s with franz-go.

// transferWait is how long after its beginning a transfer may hold up Metadata. It may fail, or a partition may stay offline.
const transferWait = 500 * time.Millisecond

// AwaitTransfers implements proxy.Cluster.
func (m *Monitor) AwaitTransfers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, transferWait) // more may begin meanwhile
	defer cancel()

	for _, g := range m.node.Groups() {
		if from, began := g.LastTransfer(); time.Since(began) < transferWait {
			m.awaitSuccessor(ctx, g, from, began.Add(transferWait))
		}
	}
}

func (m *Monitor) awaitSuccessor(ctx context.Context, g *raftnode.Group, from int32, deadline time.Time) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	inGroup := func(tp fsm.TP) bool { return m.GroupOf(tp.Topic, tp.Partition) == g }
	for ctx.Err() == nil {
		s, changed := m.Published()
		if leader := s.Leaders[g.ID]; leader > 0 && leader != from && !slices.ContainsFunc(s.topics.inputs.notReady, inGroup) {
			return
		}

		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
