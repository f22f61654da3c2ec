package repair

import (
	"context"
	"errors"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// Stretch is a part of a served partition's log.
type Stretch struct {
	// Start and End are the log's start offset and verified end offset.
	Start, End int64
	// Batches are empty if the offset lies outside the log, or if compaction has removed the rest.
	Batches     []byte
	Gaps        bool // the log may have offset gaps
	TxnStatuses broker.TxnStatuses
}

// ReadComplete calls Read on any other node that has a complete replica, at the rate of copies. Any goroutine may call it.
func (f *Fetcher) ReadComplete(ctx context.Context, tp fsm.TP, from int64) (got Stretch, err error) {
	err = errors.New(noCompletePeer)
	for _, node := range f.cfg.Peers.Sources(tp) {
		if got, err = f.Read(ctx, node, tp, from, nil); err == nil {
			return got, f.limiter.take(ctx, int64(len(got.Batches)))
		}
	}
	return Stretch{}, err
}

// Read fetches batches of a node's log from an offset on, as the replica fetcher does. The node may be this one: find is as for
// Serve. Any goroutine may call it.
func (f *Fetcher) Read(ctx context.Context, node int32, tp fsm.TP, from int64, find func(fsm.TP) KeySource) (Stretch, error) {
	req := copyRequest{tp: tp, from: from, max: copyBytes}
	var a copyResponse
	var err error
	if node != f.cfg.Self {
		a, err = f.ask(ctx, node, req)
	} else if a, err = f.response(ctx, req, find(tp)); err == nil {
		err = a.refusal(req)
	}
	return Stretch{a.start, a.end, a.batches, a.status.hasGaps(), a.txnStatuses}, err
}
