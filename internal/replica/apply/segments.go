package apply

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/loading"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
)

// A lane appends nothing while its topic is being loaded from segment files. The lane counts as copying, so its new batches wait
// in the Raft log and the spool. Its next connection restarts at the checkpoint. Package loading describes the mechanism.

// loadStallTimeout is the value of loading.Config.StallTimeout. It is longer than a peer needs to restart.
const loadStallTimeout = 30 * time.Second

var errLoadEnded = fmt.Errorf("the load of segment files has ended: %w", errReconnect)

// chooseMethod finds out whether the lane appends, or takes part in a load. It does so once, as soon as the partition has any batch.
func (conn *connection) chooseMethod(ctx context.Context) error {
	l := conn.p.l
	if conn.methodChosen || conn.end == 0 && !l.hasBatchesToWrite() {
		return nil
	}

	load, err := l.a.loader.Choose(ctx, l.tp.Topic, conn.end == 0)
	if err == nil && load != nil {
		err = conn.p.join(ctx, load)
	}
	if err != nil {
		return err
	}
	conn.methodChosen = true
	conn.load = load
	return nil
}

// awaitSegmentFiles is the step of fill that waits for the end of a load, if there is one. The lane then starts over.
func (conn *connection) awaitSegmentFiles(ctx context.Context) error {
	if err := conn.chooseMethod(ctx); err != nil || conn.load == nil {
		return err
	}

	l := conn.p.l
	for !watch.Closed(conn.load.Done()) {
		conn.showFilling(l.view(), "the topic is copied into segment files, which the broker loads when all its partitions are complete")
		if err := conn.wait(ctx, conn.load.Done()); err != nil {
			return err
		}
		if err := conn.checkLog(ctx); err != nil {
			return err
		}
		if l.txnUnsupported(l.view()) {
			return errIncomplete
		}
	}
	l.restartAtCheckpoint(errLoadEnded)
	return errLoadEnded
}

// hasBatchesToWrite reports whether the lane has queued batches, or must copy some from a peer.
func (l *lane) hasBatchesToWrite() bool {
	s := l.view()
	return s.progress.target > 0 || s.queue.Load.Batches > 0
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
	l.dropAllBatches()
	l.cursor.source = fromSegmentFiles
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

	at := l.positionAt(checkpoint)
	if at.End() == 0 {
		return nil, nil
	}

	want := at.State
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
	s := l.view()
	unwritten := max(s.progress.target, s.progress.required, s.progress.prevBatch.End()) == 0 && s.cursor.source == fromFeeder
	switch {
	case s.condition.state.IsQuarantined(): // the quarantine of an empty replica ends within seconds
		return loading.Unknown
	case unwritten, l.txnUnsupported(s), s.condition.state == replicastate.Closed:
		return loading.Nothing
	}

	if want, err := l.stateToStage(); err == nil && want == nil {
		return loading.Nothing
	}
	return loading.Copy
}
