package transactionapi

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// outOfTouchTimeout is enough to hand out an id from a block that the node has already.
const outOfTouchTimeout = 500 * time.Millisecond

// InitProducerId 0 to 5. Ids come from the catalog, because the brokers' own ids would collide.
func initProducerID(r *client.Request, req *kmsg.InitProducerIDRequest) (kmsg.Response, error) {
	if req.TransactionalID == nil {
		return initIdempotent(r, req)
	}
	id := *req.TransactionalID
	timeout := time.Duration(req.TransactionTimeoutMillis) * time.Millisecond
	code := mayWrite(r, id)
	if code == 0 {
		code = mayBegin(r, req, timeout)
	}
	if code != 0 {
		return noProducer(code), nil
	}
	ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
	r.Transactions.InitProducer(ctx, producer(r, id, req.ProducerID, req.ProducerEpoch), timeout, func(producerID int64, epoch, code int16) {
		cancel()
		reply(r, code, func() kmsg.Response {
			if code != 0 {
				return noProducer(fencedSince(r, 4, code))
			}
			return &kmsg.InitProducerIDResponse{ProducerID: producerID, ProducerEpoch: epoch}
		})
	})
	return nil, nil
}

func noProducer(code int16) kmsg.Response {
	return &kmsg.InitProducerIDResponse{ErrorCode: code, ProducerID: -1, ProducerEpoch: -1}
}

// onlyIDOrEpoch reports whether a request names a producer id or an epoch without the other.
func onlyIDOrEpoch(req *kmsg.InitProducerIDRequest) bool {
	return (req.ProducerID == -1) != (req.ProducerEpoch == -1)
}

// mayBegin validates a transactional InitProducerId, and returns its error code or 0. The response has no message field, so the
// node logs the reason.
func mayBegin(r *client.Request, req *kmsg.InitProducerIDRequest, timeout time.Duration) int16 {
	v := r.CoordinatorView()
	offered, why := r.TransactionsFor(v, *req.TransactionalID)
	most, known := r.Settings.MaxTransactionTimeout()
	switch {
	case onlyIDOrEpoch(req):
		return kerr.InvalidRequest.Code
	case why != "":
		r.RefuseTransactions(why)
		return kerr.InvalidTransactionTimeout.Code
	case !offered || !known:
		return kerr.CoordinatorNotAvailable.Code
	case timeout <= 0 || timeout > most:
		r.Warn(r.Host, "transaction timeout", "refused a producer whose transaction timeout is out of range", "remote", r.Remote,
			"timeout", timeout, "limit", most, "next", "change the producer's transaction.timeout.ms, or raise the brokers' transaction.max.timeout.ms")
		return kerr.InvalidTransactionTimeout.Code
	}
	return r.CoordinatorCode(v)
}

// initIdempotent gives a producer without transactions an id. The epoch is always 0: one that starts again gets another
// id. If the authorization probe fails, the response is COORDINATOR_LOAD_IN_PROGRESS, and the client is sent to another
// node.
func initIdempotent(r *client.Request, req *kmsg.InitProducerIDRequest) (kmsg.Response, error) {
	switch may := r.May().ProducerID(r.Context); {
	case may.No():
		return noProducer(may.Problem().Code), nil
	case !may.Yes():
		return noProducer(kerr.CoordinatorLoadInProgress.Code), r.CloseAfterReply(may.Unknown())
	case onlyIDOrEpoch(req): // with both set, the producer just gets a new id
		return noProducer(kerr.InvalidRequest.Code), nil
	}
	timeout := catalogTimeout
	if r.Cluster.View().Contact != proxy.InTouch {
		timeout = outOfTouchTimeout
	}
	ctx, cancel := context.WithTimeout(r.Context, timeout)
	defer cancel()
	id, err := r.Cluster.ProducerID(ctx)
	if err != nil {
		r.Warn("", "producer id", "cannot allocate a producer id; idempotent producers wait", "error", err)
		// Kafka's code while it has no block of ids. Clients retry, and another node may reach the catalog.
		return noProducer(kerr.CoordinatorLoadInProgress.Code), r.CloseAfterReply(client.ErrOutOfTouch)
	}
	return &kmsg.InitProducerIDResponse{ProducerID: id}, nil
}
