package rights

import (
	"context"
	"crypto/sha256"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// ProducerID checks whether the client may get a producer id: IDEMPOTENT_WRITE on the cluster or WRITE on any topic. Only a real
// InitProducerId tests that; the id that the broker returns is discarded.
func (c Checker) ProducerID(ctx context.Context) Decision {
	if !c.Authorizes {
		return yes
	}
	resp, err := c.ask[*kmsg.InitProducerIDResponse](ctx, 1, kmsg.NewPtrInitProducerIDRequest())
	if err != nil {
		return c.unknown(err)
	}
	// A broker that has no block of ids yet is loading.
	v := c.read(resp.ErrorCode, nil, []*kerr.Error{kerr.CoordinatorLoadInProgress})
	return v.and(c.Hosts(ctx).producerID()).aboutCluster(c.Denials, IdempotentWrite)
}

// Errors that TransactionCoordinator returns for unknown ids after authorization has passed.
var (
	afterTransaction = []*kerr.Error{kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress, kerr.NotCoordinator, kerr.InvalidRequest}
	afterEndTxn      = append([]*kerr.Error{kerr.InvalidProducerIDMapping}, afterTransaction...)
	afterDescribeTxn = append([]*kerr.Error{kerr.TransactionalIDNotFound}, afterTransaction...)
)

// ErrNoTransactionalID refuses a transaction's batch whose request names no id, whatever the client's permissions.
var ErrNoTransactionalID = proxy.Errorf(kerr.TransactionalIDAuthorizationFailed, "a transactional batch needs a transactional id")

// WriteTransaction checks WRITE on a transactional id, by sending EndTxn with producer id -1, which ends nothing.
func (c Checker) WriteTransaction(ctx context.Context, id string) Decision {
	if !c.Authorizes {
		return yes
	}
	// Every Produce in a transaction needs this, so ids of any length are cached.
	key := sha256.Sum256([]byte(id))
	now := time.Now()
	v := yes
	if _, known := c.transactions.get(key, now, c.aclsChanged()); !known {
		resp, err := c.ask[*kmsg.EndTxnResponse](ctx, 0, &kmsg.EndTxnRequest{TransactionalID: id, ProducerID: -1, ProducerEpoch: -1})
		if err != nil {
			return c.unknown(err)
		}
		if v = c.read(resp.ErrorCode, nil, afterEndTxn); v.yes {
			c.transactions.put(key, struct{}{}, now)
		}
	}
	return v.and(c.Hosts(ctx).transaction(Write, id)).about(c.Denials, Write, kmsg.ACLResourceTypeTransactionalId, id)
}

// maxAskedBytes bounds the ids in one probe. The catalog may have more than a broker takes at once.
const maxAskedBytes = 1 << 20

// DescribeTransactions asks for DESCRIBE on transactional ids. It stops when the broker does not respond.
func (c Checker) DescribeTransactions(ctx context.Context, ids []string) Decisions {
	if !c.Authorizes || len(ids) == 0 {
		return allYes
	}
	vs := Decisions{each: make(map[string]Decision, len(ids))}
	var missing []string
	for _, id := range distinct(ids) {
		if utf8.ValidString(id) {
			missing = append(missing, id)
		} else { // the broker would check another id
			vs.each[id] = noTransaction
		}
	}
	if !c.Offered(kmsg.DescribeTransactions) && c.Offered(kmsg.FindCoordinator) {
		return c.findCoordinators(ctx, missing, vs).about(c.Denials, Describe, kmsg.ACLResourceTypeTransactionalId)
	}
	for len(missing) > 0 {
		n := 0
		for size := 0; n < len(missing) && size < maxAskedBytes; n++ {
			size += 1 + len(missing[n])
		}
		resp, err := c.ask[*kmsg.DescribeTransactionsResponse](ctx, 0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: missing[:n]})
		if err != nil {
			vs.rest = c.unknown(err)
			break
		}
		hosts := c.Hosts(ctx)
		for _, s := range resp.TransactionStates {
			vs.each[s.TransactionalID] = c.read(s.ErrorCode, nil, afterDescribeTxn).and(hosts.transaction(Describe, s.TransactionalID))
		}
		missing = missing[n:]
	}
	return vs.about(c.Denials, Describe, kmsg.ACLResourceTypeTransactionalId)
}

// findCoordinators is the fallback for brokers before Kafka 3.0, which close the connection on DescribeTransactions.
// FindCoordinator needs the same permission, but takes one id at a time.
func (c Checker) findCoordinators(ctx context.Context, ids []string, vs Decisions) Decisions {
	const ofTransaction = 1
	for _, id := range ids {
		resp, err := c.ask[*kmsg.FindCoordinatorResponse](ctx, 1, &kmsg.FindCoordinatorRequest{CoordinatorKey: id, CoordinatorType: ofTransaction})
		if err != nil {
			vs.rest = c.unknown(err)
			break
		}
		vs.each[id] = c.read(resp.ErrorCode, nil, []*kerr.Error{kerr.CoordinatorNotAvailable}).and(c.Hosts(ctx).transaction(Describe, id))
	}
	return vs
}
