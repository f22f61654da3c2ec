package rights

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ProducerID asks whether the client may have a producer id. That needs IDEMPOTENT_WRITE on the
// cluster or WRITE on any topic, which no other question covers. The broker's id is never used.
func (j Judge) ProducerID(ctx context.Context) Verdict {
	if !j.Authorizes {
		return yes
	}
	resp, err := ask[*kmsg.InitProducerIDResponse](ctx, j, 1, kmsg.NewPtrInitProducerIDRequest())
	if err != nil {
		return j.unknown(err)
	}
	// A broker that has no block of ids yet is loading.
	v := j.read(resp.ErrorCode, nil, []*kerr.Error{kerr.CoordinatorLoadInProgress})
	return v.and(j.Hosts(ctx).producerID())
}

// These follow TransactionCoordinator, for ids that the broker does not know.
var (
	afterTransaction = []*kerr.Error{kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress, kerr.NotCoordinator, kerr.InvalidRequest}
	afterEndTxn      = append([]*kerr.Error{kerr.InvalidProducerIDMapping}, afterTransaction...)
	afterDescribeTxn = append([]*kerr.Error{kerr.TransactionalIDNotFound}, afterTransaction...)
)

// WriteTransaction asks for WRITE on a transactional id, by ending the transaction of no producer.
func (j Judge) WriteTransaction(ctx context.Context, id string) Verdict {
	if !j.Authorizes {
		return yes
	}
	resp, err := ask[*kmsg.EndTxnResponse](ctx, j, 0, &kmsg.EndTxnRequest{TransactionalID: id, ProducerID: -1, ProducerEpoch: -1})
	if err != nil {
		return j.unknown(err)
	}
	return j.read(resp.ErrorCode, nil, afterEndTxn).and(j.Hosts(ctx).transaction(Write, id))
}

// DescribeTransactions asks for DESCRIBE on transactional ids.
func (j Judge) DescribeTransactions(ctx context.Context, ids []string) Verdicts {
	if !j.Authorizes || len(ids) == 0 {
		return allYes
	}
	resp, err := ask[*kmsg.DescribeTransactionsResponse](ctx, j, 0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: distinct(ids)})
	if err != nil {
		return Verdicts{rest: j.unknown(err)}
	}
	hosts := j.Hosts(ctx)
	vs := Verdicts{each: make(map[string]Verdict, len(ids))}
	for _, s := range resp.TransactionStates {
		vs.each[s.TransactionalID] = j.read(s.ErrorCode, nil, afterDescribeTxn).and(hosts.transaction(Describe, s.TransactionalID))
	}
	return vs
}
