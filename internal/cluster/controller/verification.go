package controller

import (
	"context"
	"errors"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// A verification has no overall time limit. These timeouts limit how long it may go without progress.
const (
	lagTimeout        = 2 * time.Second // for a node that does not know a partition or an offset yet
	readTimeout       = time.Minute     // for a node that responds, but cannot read from its broker
	verifyCallTimeout = 5 * time.Minute // for a node that does not respond

	minVerifyPause = 50 * time.Millisecond
	maxVerifyPause = time.Second
)

var errNotReading = errors.New("the node does not respond, and is not reading from its broker")

// verification asks one node to verify its replicas, up to offsets that are fixed beforehand.
type verification struct {
	ask   func(context.Context, repair.VerifyRequest) (repair.VerifyResponse, error)
	since time.Time // data that was verified since this time counts; an earlier attempt may have set it
	show  func(*repair.VerifyProgress)
}

// verificationBy returns a verification by a peer, or by this node.
func (l *links) verificationBy(id int32, since time.Time) verification {
	return verification{since: since, show: func(*repair.VerifyProgress) {},
		ask: func(ctx context.Context, req repair.VerifyRequest) (repair.VerifyResponse, error) {
			return l.callVerify(ctx, id, req)
		}}
}

// run returns once each replica is verified or has failed, or the node makes no progress. The result comes from a single response
// that covers all partitions, because a replica that was verified hours ago may have been lost since.
func (v verification) run(ctx context.Context, all []localPartition) map[fsm.TP]peerCopy {
	asked := all
	fewest := len(all)
	progressAt := time.Now()
	for {
		response, err := v.ask(ctx, v.request(asked))
		if err != nil {
			return unknownCopies(all, err)
		}

		copies, open, idleTimeout := judgeResponse(response, asked)
		if len(open) < fewest || response.Read > 0 {
			fewest = min(fewest, len(open))
			progressAt = time.Now()
		}

		idle := time.Since(progressAt)
		over := len(open) == 0 || idle >= idleTimeout
		switch {
		case over && len(asked) == len(all):
			return copies
		case over:
			asked = all
			continue
		}

		asked = open
		if response.Progress != nil {
			v.show(response.Progress)
		}
		if !watch.Pause(ctx, min(max(idle, minVerifyPause), maxVerifyPause)) {
			return unknownCopies(all, context.Cause(ctx))
		}
	}
}

func (v verification) request(partitions []localPartition) repair.VerifyRequest {
	req := repair.VerifyRequest{Waited: time.Since(v.since)}
	for _, p := range partitions {
		req.Logs = append(req.Logs, repair.LogToVerify{TP: p.tp(), End: p.end})
	}
	return req
}

// judgeResponse classifies each replica. It also returns the partitions that have no result yet, and how long to wait for them
// without progress.
func judgeResponse(response repair.VerifyResponse, asked []localPartition) (copies map[fsm.TP]peerCopy, open []localPartition, idleTimeout time.Duration) {
	proofs := make(map[uint64]map[int32]repair.PartitionProof)
	for topic, list := range response.Proofs {
		proofs[topic] = proofsByPartition(list)
	}

	copies = make(map[fsm.TP]peerCopy)
	idleTimeout = lagTimeout
	for _, p := range asked {
		copies[p.tp()] = judgeProof(proofs[p.topic], p)
		if copies[p.tp()].is == copyUnknown {
			open = append(open, p)
		}
		if proofs[p.topic][p.number].Pending {
			idleTimeout = readTimeout
		}
	}
	return copies, open, idleTimeout
}

func unknownCopies(partitions []localPartition, why error) map[fsm.TP]peerCopy {
	copies := make(map[fsm.TP]peerCopy)
	for _, p := range partitions {
		copies[p.tp()] = peerCopy{why: why}
	}
	return copies
}

// callVerify sends one request. It waits for as long as the node announces progress in reading from its broker.
func (l *links) callVerify(ctx context.Context, id int32, req repair.VerifyRequest) (repair.VerifyResponse, error) {
	read := l.scrubbedBytes(id)
	ctx, stop := withPeriodicCheck(ctx, verifyCallTimeout, func() error {
		before := read
		read = l.scrubbedBytes(id)
		if read == before {
			return errNotReading
		}
		return nil
	})
	defer stop()

	if id == l.cfg.Self {
		return l.applier.Verify(ctx, req), context.Cause(ctx)
	}
	return verifyCall.Ask(ctx, l.node, id, req)
}

func (l *links) scrubbedBytes(id int32) uint64 {
	if a := l.view.Announcements()[id]; a != nil && a.Recovery != nil {
		return a.Recovery.Scrub.Bytes
	}
	return 0
}

// withPeriodicCheck returns a context that is cancelled by the first error of a periodic check. The caller must call stop.
func withPeriodicCheck(ctx context.Context, every time.Duration, check func() error) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for watch.Pause(ctx, every) {
			if err := check(); err != nil {
				cancel(err)
			}
		}
	}()

	return ctx, func() {
		cancel(nil)
		<-stopped
	}
}
