package transactionapi

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
)

// EndTxn 0 to 4 (5 is the second transaction protocol). Deviation from Kafka: one that comes late, on
// a connection that its client has left, does not end the next transaction (proxy.Origin).
func endTxn(r *client.Request, req *kmsg.EndTxnRequest) (kmsg.Response, error) {
	if code := cmp.Or(mayWrite(r, req.TransactionalID), coordinates(r.Cluster.View())); code != 0 {
		return client.AnswerCode(req, code), nil
	}
	r.Transactions.EndTransaction(producer(r, req.TransactionalID, req.ProducerID, req.ProducerEpoch), req.Commit, replyCode(r, req))
	return nil, nil
}
