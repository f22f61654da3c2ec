package apply

import (
	"context"
	"errors"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/loading"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
)

// fetcher fetches missing batches from a peer's broker. repair.Fetcher describes the methods.
type fetcher interface {
	Fill(ctx context.Context, p repair.CopyTarget, from int64, last kafkawire.Batch, want *fsm.Partition, push func(base int64, b kafkawire.Batch) error) error
	loading.Fetcher
	BeginReplay(p repair.CopyTarget, from int64, want *fsm.Partition) *repair.Replay
	ForgetLogStart(tp fsm.TP)
	StartsAboveZero(tp fsm.TP) bool
	RestoreLogStart(ctx context.Context, p repair.Partition, committed, start, end int64) (int64, error)
	Serve(ctx context.Context, payload []byte, find func(fsm.TP) repair.KeySource) ([]byte, error)
	Read(ctx context.Context, node int32, tp fsm.TP, from int64, find func(fsm.TP) repair.KeySource) (repair.Stretch, error)
	ReadComplete(ctx context.Context, tp fsm.TP, from int64) (repair.Stretch, error)
	Progress() repair.CopyProgress
	Peek(ctx context.Context, node int32, tp fsm.TP, from int64, maxBytes int32) (start int64, batches []byte, err error)
	Examine(ctx context.Context, p repair.ScrubTarget, cause repair.Cause)
	FirstRecord(ctx context.Context, p repair.Partition, from, to int64) (offset int64, found bool, err error)
	Salvage(tp fsm.TP) *repair.Salvage
	CompareLog(ctx context.Context, scrub *repair.Scrubber, p repair.ScrubTarget) error
	ProveKeys(ctx context.Context, p repair.CopyTarget) error
	OnlyHere(ctx context.Context, p repair.KeySource, stale bool) (*repair.Offsets, error)
	CompareKeys(ctx context.Context, p repair.KeySource, node int32) (*repair.KeyDifference, error)
}

// CopyFrom sets up copying from peers' brokers. It is called at most once, before Open.
func (a *Applier) CopyFrom(cfg repair.CopyConfig) {
	cfg.Spooled = a.spooledAbove
	a.fetcher = repair.NewFetcher(a.ctx, cfg, a.log.Named("copy"))
}

// ScrubWith sets up the scrub. It is called at most once, before Open.
func (a *Applier) ScrubWith(cfg repair.ScrubConfig) {
	a.scrubber = repair.NewScrubber(scrubHost{a}, cfg, a.log.Named("scrub"))
}

// HandleCopy serves another node's request for a part of a partition's log. Any goroutine may call it after Open.
func (a *Applier) HandleCopy(ctx context.Context, payload []byte) ([]byte, error) {
	if a.fetcher == nil {
		return nil, errors.New("respond to a request for a copy: copying is not set up on this node")
	}
	return a.fetcher.Serve(ctx, payload, a.copySource)
}

func (a *Applier) copySource(tp fsm.TP) repair.KeySource {
	if l := a.lane(tp); l != nil {
		return repairLane{l}
	}
	return nil
}

// Read fetches batches of a partition from the given node. Any goroutine may call it after CopyFrom and Open.
func (a *Applier) Read(ctx context.Context, node int32, tp fsm.TP, from int64) (repair.Stretch, error) {
	return a.fetcher.Read(ctx, node, tp, from, a.copySource)
}

// CopyProgress reports on the copies to this node's broker. Any goroutine may call it after Open.
func (a *Applier) CopyProgress() repair.CopyProgress {
	if a.fetcher == nil {
		return repair.CopyProgress{Percent: 100}
	}
	return a.fetcher.Progress()
}

// Scrub reports on the scrub. Any goroutine may call it.
func (a *Applier) Scrub() repair.ScrubStatus {
	if a.scrubber == nil {
		return repair.ScrubStatus{}
	}

	status := a.scrubber.Status()
	status.ListConflicts(slices.Values(a.conflicts()))
	return status
}
