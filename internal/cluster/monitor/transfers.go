package monitor

import (
	"context"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// A leader refuses batches during a leadership transfer, and their producers immediately ask for Metadata. If the response names the
// old leader or none, a producer waits for its whole backoff, which is 5 s with franz-go. Metadata therefore waits briefly for the
// new leader.

// transferWait is how long Metadata waits from the start of a transfer. The wait is bounded because the transfer may fail, or a
// partition may stay offline.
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
