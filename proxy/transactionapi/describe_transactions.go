package transactionapi

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

type description = kmsg.DescribeTransactionsResponseTransactionState

// DescribeTransactions 0. Any temporary failure is NOT_COORDINATOR, after which admin clients look for the coordinator again.
// Deviation from Kafka: a completed transaction has no start time.
func describeTransactions(r *client.Request, req *kmsg.DescribeTransactionsRequest) (kmsg.Response, error) {
	ids := client.Distinct(req.TransactionalIDs)
	allowed := r.May().DescribeTransactions(r.Context, ids)
	resp := &kmsg.DescribeTransactionsResponse{TransactionStates: make([]description, len(ids))}
	var asked []string
	for i, id := range ids {
		d := &resp.TransactionStates[i]
		d.TransactionalID = id
		d.ErrorCode = allowed.Of(id).Code(kerr.NotCoordinator)
		if d.ErrorCode == 0 && id == "" {
			d.ErrorCode = kerr.InvalidRequest.Code
		}
		if d.ErrorCode == 0 {
			asked = append(asked, id)
		}
	}
	states, topics, ok := lookUp(r, asked)
	for i := range resp.TransactionStates {
		d := &resp.TransactionStates[i]
		switch t, found := states[d.TransactionalID]; {
		case d.ErrorCode != 0:
		case !ok:
			d.ErrorCode = kerr.NotCoordinator.Code
		case !found:
			d.ErrorCode = kerr.TransactionalIDNotFound.Code
		default:
			describe(d, &t, topics)
		}
	}
	return resp, nil
}

// lookUp returns those of the ids that exist, and the names of their topics that the client may describe.
func lookUp(r *client.Request, ids []string) (states map[string]proxy.TransactionState, topics map[uint64]string, ok bool) {
	if len(ids) == 0 || r.CoordinatorCode(r.CoordinatorView()) != 0 {
		return nil, nil, false
	}
	ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
	defer cancel()
	states, err := r.Transactions.DescribeTransactions(ctx, ids)
	if err != nil {
		return nil, nil, false
	}
	used := make(map[uint64]bool)
	for _, t := range states {
		for _, p := range t.Partitions {
			used[p.Topic] = true
		}
	}
	topics = make(map[uint64]string, len(used))
	for name, t := range r.Cluster.View().Topics.All() { // deleted ones are left out
		if used[t.ID] {
			topics[t.ID] = name
		}
	}
	allowed := r.May().Topics(r.Context, slices.Collect(maps.Values(topics)))
	maps.DeleteFunc(topics, func(_ uint64, name string) bool { return !allowed.May(rights.Describe, name).Yes() })
	return states, topics, allowed.Unknown() == nil
}

func describe(d *description, t *proxy.TransactionState, topics map[uint64]string) {
	d.State = t.State
	d.ProducerID = t.Producer
	d.ProducerEpoch = t.Epoch
	d.TimeoutMillis = int32(t.Timeout.Milliseconds())
	d.StartTimestamp = unixMilli(t.Began)
	byTopic := make(map[string][]int32)
	for _, p := range t.Partitions {
		if name, shown := topics[p.Topic]; shown {
			byTopic[name] = append(byTopic[name], p.Partition)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byTopic)) {
		slices.Sort(byTopic[name])
		d.Topics = append(d.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: name, Partitions: byTopic[name]})
	}
}
