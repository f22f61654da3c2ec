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

// TxnOffsetCommit 0 to 5. Version 5 belongs to the second protocol, and adds its group to the transaction.
func txnOffsetCommit(r *client.Request, req *kmsg.TxnOffsetCommitRequest) (kmsg.Response, error) {
	if code := cmp.Or(mayCommit(r, req.TransactionalID, req.Group), r.CoordinatorCode(r.CoordinatorView())); code != 0 {
		return client.CodeResponse(req, code), nil
	}
	allowed := r.May().Topics(r.Context, client.TopicNames(req))
	v := r.ViewWith(client.PartitionsOf(req))
	// As in Kafka, a topic that is named without a partition is left out, unless it is unknown or the client may not read it.
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.TxnOffsetCommitRequestTopic) bool {
		return len(t.Partitions) == 0 && allowed.May(rights.Read, t.Topic).Code(kerr.CoordinatorNotAvailable) == 0 && v.Shown(t.Topic) != nil
	})
	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	client.Outline(resp, req)
	offsets, codes := toStage(v, req, resp, allowed)
	if len(offsets) == 0 {
		return resp, nil
	}
	r.Transactions.StageOffsets(producer(r, req.TransactionalID, req.ProducerID, req.ProducerEpoch), req, offsets, func(whole int16, each []int16) {
		reply(r, whole, func() kmsg.Response {
			for i := range codes {
				code := whole
				if code == 0 && each != nil {
					code = each[i]
				}
				*codes[i] = stagingCode(r.Version, code)
			}
			return resp
		})
	})
	return nil, nil
}

// toStage sets the partitions' errors in resp. It returns the other partitions' offsets, and pointers to their error codes.
func toStage(v *proxy.View, req *kmsg.TxnOffsetCommitRequest, resp *kmsg.TxnOffsetCommitResponse, allowed rights.Topics) (offsets []proxy.OffsetToCommit, codes []*int16) {
	for i, t := range req.Topics {
		topic := v.Topics.Named(t.Topic)
		denied := allowed.May(rights.Read, t.Topic).Code(kerr.CoordinatorNotAvailable)
		for j, p := range t.Partitions {
			code := &resp.Topics[i].Partitions[j].ErrorCode
			if denied != 0 || !topic.Has(p.Partition) {
				*code = cmp.Or(denied, client.MissingPartition(v, t.Topic))
				continue
			}
			o := proxy.OffsetToCommit{Partition: topic.At(p.Partition), Offset: p.Offset, LeaderEpoch: p.LeaderEpoch}
			if p.Metadata != nil {
				o.Metadata = *p.Metadata
			}
			offsets = append(offsets, o)
			codes = append(codes, code)
		}
	}
	return offsets, codes
}

// stagingCode maps the coordinator's code to Kafka's. Kafka writes the offsets as a batch, so it returns Produce's errors.
func stagingCode(version, code int16) int16 {
	switch {
	case code == kerr.ProducerFenced.Code:
		return kerr.InvalidProducerEpoch.Code
	case code == kerr.InvalidTxnState.Code && version >= 4:
		return kerr.TransactionAbortable.Code
	case code == kerr.CoordinatorLoadInProgress.Code && version < 2: // fatal for Java producers before 2.0
		return kerr.CoordinatorNotAvailable.Code
	}
	return code
}
