package apply

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/loading"
)

// A lane appends nothing while its topic is being loaded from segment files. The lane counts as copying, so its new batches wait
// in the Raft log and the spool. Its next connection restarts at the checkpoint. Package loading describes the mechanism.

// loadStallTimeout is the value of loading.Config.StallTimeout. It is longer than a peer needs to restart.
const loadStallTimeout = 30 * time.Second

var errLoadEnded = fmt.Errorf("the load of segment files has ended: %w", errReconnect)

// awaitedLoad returns nil if the lane may append, and otherwise a channel that is closed when the topic's load ends.
func (conn *connection) awaitedLoad(ctx context.Context) (<-chan struct{}, error) {
	l := conn.p.l
	if !conn.methodChosen && (conn.end > 0 || l.hasBatchesToWrite()) {
		load, err := l.a.loader.Choose(ctx, l.tp.Topic, conn.end == 0)
		if err == nil && load != nil {
			err = conn.p.join(ctx, load)
		}
		if err != nil {
			return nil, err
		}
		conn.methodChosen = true
	}

	load := l.copying.load // only this goroutine changes it
	if load == nil {
		return nil, nil
	}

	select {
	case <-load.Done():
		l.restartAtCheckpoint(errLoadEnded)
		return nil, errLoadEnded
	default:
		return load.Done(), nil
	}
}

// hasBatchesToWrite reports whether the lane has queued batches, or must copy some from a peer.
func (l *lane) hasBatchesToWrite() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.copying.target > 0 || l.queue.Load.Batches > 0
}

// join makes the lane take part in a load. It stops the lane's input, and starts to stage the batches that only peers have.
func (p *pipe) join(ctx context.Context, load *loading.Load) error {
	l := p.l
	want, err := l.stateToStage()
	if err != nil {
		return err
	}

	p.pending = nil
	l.mu.Lock()
	l.stopInput()
	l.queue.Release(l.queue.Load)
	l.copying.load = load
	l.progress.oldest = cmp.Or(l.progress.oldest, l.f.cache.checkpointIndex.Load(), 1)
	l.mu.Unlock()

	load.Copy(ctx, l.a.fetcher, repairLane{l}, want)
	return nil
}

// stateToStage returns the partition's state at the start of its spool or, without a spool, at the checkpoint. The batches below
// this state must come from a peer. It returns nil if the partition had no batches at that point.
func (l *lane) stateToStage() (*fsm.Partition, error) {
	checkpoint, err := l.f.checkpoint()
	if err != nil {
		return nil, err
	}

	r := resume{from: checkpoint, adopted: l.adopted.state}
	l.mu.Lock()
	r.applyTruncations(l.tp, l.history.truncations)
	l.mu.Unlock()
	if r.end(l.tp) == 0 {
		return nil, nil
	}

	want := r.state(l.tp)
	if spooled, err := l.f.spool.Read(0, want); err == nil {
		want = spooled.Start
		spooled.Close()
	}
	if want == nil || want.NextOffset == 0 {
		return nil, nil
	}
	return want, nil
}

// copyNeed implements loading.Config.Need.
func (a *Applier) copyNeed(tp fsm.TP) loading.Need {
	l := a.lane(tp)
	if l == nil {
		if a.cfg.Away(tp) {
			return loading.Nothing
		}
		return loading.Unknown
	}

	// A new topic's first append must not wait for a checkpoint to be decoded.
	l.mu.Lock()
	unwritten := max(l.copying.target, l.progress.required, l.progress.prevBatch.End()) == 0 && l.source.following
	state, txnUnsupported := l.shown.state, l.progress.txnUnsupported
	l.mu.Unlock()
	switch {
	case state.quarantined(): // the quarantine of an empty replica ends within seconds
		return loading.Unknown
	case unwritten || txnUnsupported || state == StateClosed:
		return loading.Nothing
	}

	if want, err := l.stateToStage(); err == nil && want == nil {
		return loading.Nothing
	}
	return loading.Copy
}
