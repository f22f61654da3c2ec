package transactionapi

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// AddPartitionsToTxn 0 to 3 (4 is sent by brokers). It adds all of the partitions or none.
func addPartitionsToTxn(r *client.Request, req *kmsg.AddPartitionsToTxnRequest) (kmsg.Response, error) {
	if code := mayWrite(r, req.TransactionalID); code != 0 {
		return client.CodeResponse(req, code), nil
	}
	allowed := r.May().Topics(r.Context, client.TopicNames(req))
	if allowed.Unknown() != nil {
		return client.CodeResponse(req, kerr.CoordinatorNotAvailable.Code), nil
	}
	r.CoordinatorView()
	v := r.ViewWith(client.PartitionsOf(req))
	if slices.ContainsFunc(client.TopicNames(req), func(name string) bool { return v.Awaits(name) && allowed.May(rights.Write, name).Yes() }) {
		return client.CodeResponse(req, kerr.CoordinatorLoadInProgress.Code), nil
	}
	partitions, refusal := toAdd(v, req, allowed)
	if refusal != nil && v.CatalogReady {
		return refusal, nil
	}
	if code := r.CoordinatorCode(v); code != 0 { // also if the View may lack a partition that exists
		return client.CodeResponse(req, code), nil
	}
	r.Transactions.AddPartitions(producer(r, req.TransactionalID, req.ProducerID, req.ProducerEpoch), partitions, replyToAdd(r, req))
	return nil, nil
}

// toAdd returns the partitions of a request, or the response if one of them cannot be added. The others
// are OPERATION_NOT_ATTEMPTED then.
func toAdd(v *proxy.View, req *kmsg.AddPartitionsToTxnRequest, allowed rights.Topics) ([]proxy.TopicPartition, kmsg.Response) {
	var partitions []proxy.TopicPartition
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	refused := false
	for _, t := range req.Topics {
		topic := v.Topics.Named(t.Topic)
		denied := allowed.May(rights.Write, t.Topic).Code(kerr.CoordinatorNotAvailable)
		entry := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
		for _, n := range t.Partitions {
			code := kerr.OperationNotAttempted.Code
			if denied == 0 && topic.Has(n) {
				partitions = append(partitions, topic.At(n))
			} else {
				code = cmp.Or(denied, kerr.UnknownTopicOrPartition.Code)
				refused = true
			}
			entry.Partitions = append(entry.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: n, ErrorCode: code})
		}
		resp.Topics = append(resp.Topics, entry)
	}
	if refused {
		return nil, resp
	}
	return client.Distinct(partitions), nil
}
