package transactionapi

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
)

// EndTxn 0 to 4, and 5 for producers that were running before Lockstep was installed and still use transaction protocol v2.
// Deviation from Kafka: a delayed EndTxn on a connection that its client has abandoned does not end the next transaction
// (proxy.Origin).
func endTxn(r *client.Request, req *kmsg.EndTxnRequest) (kmsg.Response, error) {
	if code := cmp.Or(mayWrite(r, req.TransactionalID), coordinates(r, r.CoordinatorView())); code != 0 {
		return client.CodeResponse(req, code), nil
	}
	p := producer(r, req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	if r.Version < 5 {
		r.Transactions.EndTransaction(p, req.Commit, replyCode(r, req))
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
	r.Transactions.EndAndRaise(ctx, p, req.Commit, func(producerID int64, epoch, code int16) {
		cancel()
		reply(r, code, func() kmsg.Response {
			return &kmsg.EndTxnResponse{ErrorCode: code, ProducerID: producerID, ProducerEpoch: epoch}
		})
	})
	return nil, nil
}
