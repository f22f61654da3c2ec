package apply

import (
	"context"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// Verify is repair.Scrubber.Verify for this node's replicas. Any goroutine may call it after Open.
func (a *Applier) Verify(ctx context.Context, req repair.VerifyRequest) repair.VerifyResponse {
	if a.scrubber == nil {
		return repair.VerifyResponse{}
	}

	copies, _ := a.fetcher.(*repair.Fetcher)
	response := a.scrubber.Verify(ctx, req, copies, func(tp fsm.TP) repair.ScrubTarget {
		if l := a.lane(tp); l != nil {
			return repairLane{l}
		}
		return nil
	})

	for topic, proofs := range response.Proofs {
		for i, p := range proofs {
			if l := a.lane(fsm.TP{Topic: topic, Partition: p.Partition}); l != nil {
				proofs[i] = l.explain(ctx, p)
			}
		}
	}
	return response
}

// Verified repeats Verify until a topic is read up to its present log ends, or the context ends. Nodes of older builds ask
// in this way.
func (a *Applier) Verified(ctx context.Context, topic uint64) []repair.PartitionProof {
	var logs []repair.LogToVerify
	for _, l := range a.lanesOf(topic) {
		if want := (repairLane{l}).Committed(); want != nil {
			logs = append(logs, repair.LogToVerify{TP: l.tp, End: want.NextOffset})
		}
	}

	for began := time.Now(); ; {
		proofs := a.Verify(ctx, repair.VerifyRequest{Waited: time.Since(began), Logs: logs}).Proofs[topic]
		pending := slices.ContainsFunc(proofs, func(p repair.PartitionProof) bool { return p.Pending })
		if !pending || !watch.Pause(ctx, 100*time.Millisecond) {
			return proofs
		}
	}
}
