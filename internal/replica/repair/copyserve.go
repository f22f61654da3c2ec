package repair

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/failpoint"
)

// Serve answers another node's request for a part of a partition's log with the local broker's
// batches. It does so only if this node serves the partition, because only then the log is known
// to be right, or after an accepted loss. While many other requests are being answered, it waits.
// find returns a partition, nil if this node does not hold it. Any goroutine may call Serve.
func (c *Copier) Serve(ctx context.Context, payload []byte, find func(fsm.TP) CopySource) ([]byte, error) {
	req, err := decodeCopyRequest(payload)
	if err != nil {
		return nil, err
	}
	select {
	case c.answering <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-c.ctx.Done():
		return nil, context.Cause(c.ctx)
	}
	defer func() { <-c.answering }()
	answer, err := c.answer(ctx, req, find(req.tp))
	if err != nil {
		return nil, err
	}
	failpoint.Hit(failpoint.CopyServed)
	return answer.encode(), nil
}

// answer reads the local broker's log up to the offset that was compared with the committed
// log.
func (c *Copier) answer(ctx context.Context, req copyRequest, p CopySource) (copyAnswer, error) {
	if p == nil {
		return copyAnswer{status: copyUnknown}, nil
	}
	good, ready := p.ServedEnd()
	if !ready {
		return c.answerSalvaged(ctx, req, p)
	}
	a, err := readLocal(ctx, c.cfg.Broker, p, req.from, good, min(req.max, mostCopyBytes))
	switch {
	case err == nil && req.from >= good:
		return a, nil
	case errors.Is(err, broker.ErrNoBatch) && a.start > req.from:
		a.status = copyBelowStart
		return a, nil
	case errors.Is(err, broker.ErrNoTopic), errors.Is(err, broker.ErrNoBatch):
		return copyAnswer{status: copyNotReady}, nil
	case err != nil:
		return copyAnswer{}, fmt.Errorf("read the local broker for a copy: %w", err)
	}
	if _, still := p.ServedEnd(); !still {
		return copyAnswer{status: copyNotReady}, nil // another topic may have the name now
	}
	a.status = c.answerStatus(p)
	return a, nil
}

// answerStatus tells a peer whether the log may have holes. The peer may not know the topic's
// settings yet, and holes would look like faults to it. An older build that does not know this
// answer gets copyOK if the topic's own settings name compaction. The mark is set before the
// broker compacts, so it covers what was read before this call.
func (c *Copier) answerStatus(p CopySource) copyStatus {
	if !p.Compacted() {
		return copyOK
	}
	if !p.Holes().Anywhere {
		return copyLost
	}
	if c.cfg.HolesKnown != nil && c.cfg.HolesKnown() {
		return copyHoles
	}
	if p.SettingsAllowHoles() {
		return copyOK
	}
	return copyHoles
}
