package parts

import (
	"context"
	"errors"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// NoApplier returns a no-op Applier for a witness. It never reports lag.
func NoApplier(n *raftnode.Node) Applier { return &noApplier{node: n} }

type noApplier struct {
	node    *raftnode.Node
	changes watch.Index // never grows
}

var errNoBroker = errors.New("this node is a witness, and has no broker")

func (a *noApplier) Status(group uint32) apply.GroupStatus {
	applied := a.node.Group(group).Log().Applied().Get()
	return apply.GroupStatus{BrokerApplied: applied, ReadIndex: applied, HasLanes: true}
}

func (*noApplier) Unsettled(uint32) ([]fsm.TP, uint64) { return nil, 0 }

func (a *noApplier) Changes() *watch.Index        { return &a.changes }
func (*noApplier) Ready(fsm.TP, int64) bool       { return false }
func (*noApplier) Served(fsm.TP) (int64, bool)    { return 0, false }
func (*noApplier) BoundTopics(int) []topics.Bound { return nil }

func (*noApplier) NoteFollowerRead(fsm.TP)          {}
func (*noApplier) NoteLeaderApplied(uint32, uint64) {}

func (*noApplier) WhenVisible(_ fsm.TP, _ int64, fn func(error)) { fn(apply.ErrNotOpen) }
func (*noApplier) WhenStarted(_ fsm.TP, _ int64, fn func(error)) { fn(apply.ErrNotOpen) }
func (*noApplier) WhenBatchVisible(_ fsm.TP, _ int64, _ fsm.LogPosition, fn func(error)) {
	fn(apply.ErrNotOpen)
}

func (*noApplier) Damaged() []apply.Damage                                { return nil }
func (*noApplier) NoteAcknowledged(fsm.TP, int64) error                   { return errNoBroker }
func (*noApplier) Rebuild(context.Context, uint64, rebuild.Options) error { return errNoBroker }
func (*noApplier) Dispensable(context.Context, uint64) []int32            { return nil }
func (*noApplier) GivenUp(context.Context, fsm.LostRanges) (bool, error)  { return false, nil }
func (*noApplier) ReleaseEmpty(context.Context, uint64) error             { return nil }

func (*noApplier) Refusals() []apply.Refusal                  { return nil }
func (*noApplier) QuarantineRefused(apply.Batch, string) bool { return false }
func (*noApplier) BatchStatus(apply.Batch, int32) string      { return apply.BatchUnknown }
func (*noApplier) ReleaseVote(fsm.TP, int32)                  {}

func (*noApplier) QuarantineConflicts(string) (uint64, bool) { return 0, false }

func (*noApplier) OnlyHere(context.Context, fsm.TP) (*repair.Offsets, error) { return nil, errNoBroker }

func (*noApplier) Verify(context.Context, repair.VerifyRequest) repair.VerifyResponse {
	return repair.VerifyResponse{}
}
