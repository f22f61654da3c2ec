package rebuild

import (
	"context"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
)

// Verify is repair.Scrubber.Verify for this node's replicas.
func (r *Rebuilder) Verify(ctx context.Context, req repair.VerifyRequest) repair.VerifyResponse {
	response := r.Scrubber.Verify(ctx, req, r.Fetcher, func(tp fsm.TP) repair.ScrubTarget { return r.Replicas.Find(tp) })
	for topic, proofs := range response.Proofs {
		for i, p := range proofs {
			if replica := r.Replicas.Find(fsm.TP{Topic: topic, Partition: p.Partition}); replica != nil && !p.Ready {
				r.explain(ctx, replica, &proofs[i])
			}
		}
	}
	return response
}

// explain completes the report on a replica that is not ready, by saying whether the replica is dispensable or still catching up.
// Another node needs to know this to decide whether it may rebuild its own replica.
func (r *Rebuilder) explain(ctx context.Context, replica repair.Replica, p *repair.PartitionProof) {
	s := replica.Standing()
	if s.Fault != "" {
		p.Dispensable = r.isDispensable(ctx, replica)
	} else {
		p.Filling = !s.Refused && !s.Closed
	}
}
