package transactionapi

import (
	"cmp"
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
)

// EndTxn 0 to 5. Version 5 belongs to the second protocol, and bumps the epoch.
// Deviation from Kafka: a delayed EndTxn on a connection that its client has abandoned does not end the next transaction
// (proxy.Origin).
func endTxn(r *client.Request, req *kmsg.EndTxnRequest) (kmsg.Response, error) {
	if code := cmp.Or(mayWrite(r, req.TransactionalID), r.CoordinatorCode(r.CoordinatorView())); code != 0 {
		return client.CodeResponse(req, code), nil
	}
	p := producer(r, req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	streams := r.ClientID != nil && strings.Contains(*r.ClientID, "-StreamThread-")
	if r.Version < 5 {
		respond := replyCode(r, req)
		r.Transactions.EndTransaction(p, req.Commit, func(code int16) { respond(survivable(code, streams)) })
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
	r.Transactions.EndAndRaise(ctx, p, req.Commit, func(producerID int64, epoch, code int16) {
		cancel()
		reply(r, code, func() kmsg.Response {
			return &kmsg.EndTxnResponse{ErrorCode: survivable(code, streams), ProducerID: producerID, ProducerEpoch: epoch}
		})
	})
	return nil, nil
}

// survivable returns the error for the commit of a transaction that a move has aborted. After UNKNOWN_PRODUCER_ID a producer may abort
// and go on, but Kafka Streams shuts down. It starts over only if it is fenced.
func survivable(code int16, streams bool) int16 {
	if streams && code == kerr.UnknownProducerID.Code {
		return kerr.ProducerFenced.Code
	}
	return code
}
