package transactionapi

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// AddOffsetsToTxn 0 to 4.
func addOffsetsToTxn(r *client.Request, req *kmsg.AddOffsetsToTxnRequest) (kmsg.Response, error) {
	if code := cmp.Or(mayCommit(r, req.TransactionalID, req.Group), r.CoordinatorCode(r.CoordinatorView())); code != 0 {
		return client.CodeResponse(req, code), nil
	}
	r.Transactions.AddConsumerGroup(producer(r, req.TransactionalID, req.ProducerID, req.ProducerEpoch), req.Group, replyToAdd(r, req))
	return nil, nil
}

// mayCommit is mayWrite for a transaction with the offsets of a consumer group.
func mayCommit(r *client.Request, id, group string) int16 {
	if code := mayWrite(r, id); code != 0 {
		return code
	}
	return r.May().Group(r.Context, rights.Read, group).Code(kerr.CoordinatorNotAvailable)
}
