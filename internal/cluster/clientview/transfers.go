package clientview

import (
	"context"
	"time"

	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
)

// A leader refuses batches during a leadership transfer. Their producers follow the leader that the error names, or immediately ask
// for Metadata. If they learn of no new leader, they wait for their whole backoff, which is 5 s with franz-go. Both responses
// therefore wait briefly for the new leader. They also do so after an election, because another node may already show its epoch.

// transferWait is how long a response waits from the start of a transfer, or the end of an election. The wait is bounded because
// the transfer may fail, or a partition may stay offline.
const transferWait = 500 * time.Millisecond

// AwaitNewLeaders implements proxy.Cluster.
func (pb *Publisher) AwaitNewLeaders(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, transferWait) // more may begin meanwhile
	defer cancel()

	for _, g := range pb.node.Groups() {
		from, began := g.LastTransfer()
		pb.awaitAfter(ctx, began, func(s *Published) bool { return pb.servesAll(s, g) && s.Leaders[g.ID] != from })
	}
	for _, c := range pb.node.LeaderChanges() {
		pb.awaitAfter(ctx, c.At, func(s *Published) bool { return s.Leaders[c.Group] > 0 && s.topics.inputs.terms[c.Group] >= c.Term })
	}
}

// servesAll reports whether a view has a leader for every partition of a group.
func (pb *Publisher) servesAll(s *Published, g *raftnode.Group) bool {
	return s.Leaders[g.ID] > 0 && len(s.topics.inputs.unserved[g.ID]) == 0
}

// awaitAfter waits for a view that fits, until transferWait has passed since an event.
func (pb *Publisher) awaitAfter(ctx context.Context, event time.Time, fits func(*Published) bool) {
	if time.Since(event) >= transferWait {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, event.Add(transferWait))
	defer cancel()

	watch.Until(ctx, pb.Published, fits)
}
