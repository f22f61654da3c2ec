package repair

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/failpoint"
)

// Serve answers another node's fetch request with the local broker's batches. It returns batches only if this node serves the
// partition, because only then is the log known to be correct, or if an operator has accepted a data loss and this replica is the
// survivor. It blocks while RequestsAtOnce other fetches are in progress. find looks up a partition, and returns nil if this node
// does not hold it. Any goroutine may call Serve.
func (f *Fetcher) Serve(ctx context.Context, payload []byte, find func(fsm.TP) KeySource) ([]byte, error) {
	if len(payload) > 0 && payload[0] == sizesVersion && f.cfg.Sizes != nil {
		return f.serveSizes(ctx, payload)
	}
	if len(payload) > 0 && payload[0] == trustVersion {
		return serveTrust(payload, find)
	}

	req, err := decodeCopyRequest(payload)
	if err != nil {
		return nil, err
	}
	select {
	case f.serving <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-f.ctx.Done():
		return nil, context.Cause(f.ctx)
	}
	defer func() { <-f.serving }()
	response, err := f.response(ctx, req, find(req.tp))
	if err != nil {
		return nil, err
	}
	failpoint.Hit(failpoint.CopyServed)
	return response.encode(), nil
}

// response reads the local broker's log up to the offset that was compared with the committed
// log.
func (f *Fetcher) response(ctx context.Context, req copyRequest, p KeySource) (copyResponse, error) {
	if p == nil {
		return copyResponse{status: copyUnknown}, nil
	}
	good, ready := p.ServedEnd()
	if !ready {
		return f.respondSalvaged(ctx, req, p)
	}
	a, err := readLocal(ctx, f.cfg.Broker, p, req.from, good, min(req.max, maxCopyBytes))
	switch {
	case err == nil && req.from >= good:
		return a, nil
	case errors.Is(err, broker.ErrNoBatch) && a.start > req.from:
		a.status = copyBelowStart
		return a, nil
	case errors.Is(err, broker.ErrNoTopic), errors.Is(err, broker.ErrNoBatch):
		return copyResponse{status: copyNotReady}, nil
	case err != nil:
		return copyResponse{}, fmt.Errorf("read the local broker for a copy: %w", err)
	}
	if _, still := p.ServedEnd(); !still {
		return copyResponse{status: copyNotReady}, nil // another topic may have the name now
	}
	a.status = responseStatus(p)
	return a, nil
}

// responseStatus tells a peer whether the log may have offset gaps. The peer may not know the topic's settings yet, and would
// otherwise mistake gaps for damage. The topic is marked as compacted before the broker compacts it, so the status covers every
// batch that was read before this call.
func responseStatus(p KeySource) copyStatus {
	if !p.Compacted() {
		return copyOK
	}
	if !p.Gaps().Anywhere {
		return copyLost
	}
	return copyGaps
}
