package server

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

const (
	producerIDTimeout = 10 * time.Second
	// outOfTouchTimeout is enough for an id of a block that the node has.
	outOfTouchTimeout = 500 * time.Millisecond
)

// InitProducerId 0 to 4 (5 is the second transaction protocol).
//
// Ids come from the catalog, because brokers of different nodes give out the same ones. The
// epoch is always 0: an idempotent producer that starts again gets another id. If the broker
// does not say whether the client may have one, the answer is COORDINATOR_LOAD_IN_PROGRESS, and
// the client is sent to another node. Deviation from Kafka: transactional ids are refused
// (client.NoTransactions).
func initProducerID(r *client.Request, req *kmsg.InitProducerIDRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrInitProducerIDResponse()
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	var may rights.Verdict
	if req.TransactionalID != nil {
		may = r.May().WriteTransaction(r.Context, *req.TransactionalID)
	} else {
		may = r.May().ProducerID(r.Context)
	}
	switch {
	case may.No():
		resp.ErrorCode = may.Problem().Code
	case !may.Yes() && req.TransactionalID == nil:
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		return resp, r.CloseAfterReply(may.Unknown())
	case req.TransactionalID != nil && *req.TransactionalID != "": // refused whatever the broker might say
		resp.ErrorCode = kerr.InvalidTransactionTimeout.Code
		r.NoteTransaction()
	case req.TransactionalID != nil, (req.ProducerID == -1) != (req.ProducerEpoch == -1):
		// An empty name or half an identity is invalid (KafkaApis.handleInitProducerIdRequest,
		// TransactionCoordinator). A whole identity only asks for a new one.
		resp.ErrorCode = kerr.InvalidRequest.Code
	}
	if resp.ErrorCode != 0 {
		return resp, nil
	}
	timeout := producerIDTimeout
	if r.Cluster.View().Contact != proxy.InTouch {
		timeout = outOfTouchTimeout
	}
	ctx, cancel := context.WithTimeout(r.Context, timeout)
	defer cancel()
	id, err := r.Cluster.ProducerID(ctx)
	if err != nil {
		// Kafka's code while it has no block of ids. Clients retry.
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		r.Warn("", "producer id", "cannot allocate a producer id; idempotent producers wait", "error", err)
		return resp, r.CloseAfterReply(client.ErrOutOfTouch) // another node may reach the catalog
	}
	resp.ProducerID, resp.ProducerEpoch = id, 0
	return resp, nil
}
