package controller

import (
	"context"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// The tests that run whole nodes see this much of the inside.

const (
	RebuildEvery  = rebuildEvery
	RefusalsEvery = refusalsEvery
)

type (
	BatchQuery      = batchQuery
	TransferRequest = transferRequest
)

// Handlers are the handlers of peer calls.
func (c *Controller) Handlers() []transport.Handler {
	h := peercall.Handlers{}
	c.handleMembers(h)
	return []transport.Handler{h[transport.MethodBatchStatus], h[transport.MethodTransfer], h[transport.MethodLastReplicas],
		h[transport.MethodVerify]}
}

// NextChange returns the next change of a group's configuration, and what says why it must wait; empty if
// there is none.
func (c *Controller) NextChange(group uint32) (name string, check func() error) {
	next := c.nextChange(context.Background(), c.node.Group(group), c.readMembership(group))
	if next == nil {
		return "", nil
	}
	return next.name, next.check
}

func (c *Controller) CheckCatalogLast(id int32, announced map[int32]*announce.Announcement) error {
	return c.checkCatalogLast(c.node.Catalog(), id, announced)
}

func (c *Controller) CheckRemoval(id int32) error { return c.checkLeave(id) }

func (c *Controller) ReconciledSince(index uint64) bool { return c.reconciledSince(index) }

// BalanceBy gives the balancer other announcements than the node's own, and has it forget those.
func (c *Controller) BalanceBy(v View) { c.balancer.view, c.contacts = v, contacts{} }

func (c *Controller) TransferTarget(g *raftnode.Group, l *raftnode.Leadership, healthySince map[int32]time.Time) (int32, string) {
	t := c.transferTarget(g, l, healthySince)
	return t.to, t.why
}

func (c *Controller) RaiseFeatureLevel(ctx context.Context) {
	c.raiseFeatureLevel(ctx, new(levelRaise), true)
}

// RaiseFeatureLevelAsFollower acts as if a majority had been able to serve for a long time.
func (c *Controller) RaiseFeatureLevelAsFollower(ctx context.Context) {
	c.raiseFeatureLevel(ctx, &levelRaise{majoritySince: time.Now().Add(-serveAfter)}, false)
}

func (c *Controller) NoteTruncation(b apply.Batch) { c.refusals.noteTruncation(b) }

func (c *Controller) TruncationResolved(b apply.Batch) { c.refusals.truncationResolved(b) }

func (c *Controller) NotePeerRefusal(r apply.Refusal) { c.refusals.notePeerRefusal(r) }

func (c *Controller) PeerRefusals() []apply.Refusal { return c.refusals.peerRefusals(nil) }

func HeardBySome(announced map[int32]*announce.Announcement) map[int32]bool {
	return reachableByAnyNode(announced)
}

// Reaper counts the silence of members.
type Reaper struct{ r *reaper }

func NewReaper(after time.Duration) Reaper { return Reaper{newReaper(after)} }

func (r Reaper) SetSilence(id int32, silence time.Duration) {
	r.r.downtime[id], r.r.lastCount, r.r.lastRemovalAttempt = silence, time.Now(), time.Time{}
}

func (r Reaper) Silence(id int32) time.Duration { return r.r.downtime[id] }

func (c *Controller) Reap(ctx context.Context, r Reaper) { c.reap(ctx, r.r) }

func (c *Controller) ExpireProducers(ctx context.Context) { c.expireProducers(ctx) }

var Successor = successor
