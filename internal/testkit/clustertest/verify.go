package clustertest

import (
	"context"

	"lockstep/internal/replica/repair"
)

// Verify responds with Proofs for every topic, unless Replica.OnVerify is set.
func (a *FakeApplier) Verify(ctx context.Context, req repair.VerifyRequest) repair.VerifyResponse {
	a.Mu.Lock()
	respond := a.Replica.OnVerify
	a.Mu.Unlock()
	if respond != nil {
		return respond(ctx, req)
	}

	proofs := a.proofs(ctx)
	response := repair.VerifyResponse{Proofs: make(map[uint64][]repair.PartitionProof)}
	for _, l := range req.Logs {
		response.Proofs[l.TP.Topic] = proofs
	}
	return response
}
