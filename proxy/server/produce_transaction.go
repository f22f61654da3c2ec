package server

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// checkTransaction authorizes the request if it has a transactional batch. As in Kafka the batch headers decide: such a
// request needs WRITE on its transactional id, or all of it fails. Without such a batch the id is ignored. An error
// closes the connection.
func (p *produceState) checkTransaction(req *kmsg.ProduceRequest) error {
	found, several := transactionalProducers(req)
	if !found {
		return nil
	}
	r := p.r
	if req.TransactionID == nil {
		p.refuseAll(rights.ErrNoTransactionalID)
		return nil
	}
	switch may := r.May().WriteTransaction(r.Context, *req.TransactionID); {
	case !may.Yes():
		p.refused = &proxy.KafkaError{Code: may.Code(kerr.NotLeaderForPartition)}
	case !client.ValidTransactionalID(*req.TransactionID):
		p.refuseAll(proxy.Errorf(kerr.InvalidRequest, "the transactional id is empty or not UTF-8"))
	case several:
		p.refuseAll(proxy.Errorf(kerr.InvalidProducerIDMapping, "the transactional batches have more than one producer id or epoch"))
	default:
		p.transaction.ID = *req.TransactionID
		r.Producer.NoteID(*req.TransactionID)
		r.c.earlier.batches.add(r.slot)
		return r.c.await(r.c.earlier.transactions)
	}
	return nil
}

// implicitAdds returns the partitions that the request adds to its transaction. As in Kafka, Produce does that from version 12 on.
func (p *produceState) implicitAdds(v *proxy.View, req *kmsg.ProduceRequest) (adds []proxy.TopicPartition) {
	if p.transaction.ID == "" || p.r.Version < 12 {
		return nil
	}
	for i, t := range req.Topics {
		may := p.allowed.May(rights.Write, t.Topic)
		for _, part := range t.Partitions {
			topic, code := servesProduce(v, &req.Topics[i], part.Partition)
			if code == 0 && may.Yes() {
				adds = append(adds, topic.At(part.Partition))
			}
		}
	}
	return adds
}

// refuseAll fails all partitions, and logs it. No client library sends such a request.
func (p *produceState) refuseAll(why *proxy.KafkaError) {
	p.refused = why
	p.r.Warn(p.r.Host, why.Message, "refused a record batch", "remote", p.r.Remote, "code", why.Code, "reason", why.Message)
}

// transactionalProducers reports whether a request has a transaction's batch, and whether such batches
// differ in their producer id or epoch.
func transactionalProducers(req *kmsg.ProduceRequest) (found, several bool) {
	var firstID int64
	var firstEpoch int16
	for i := range req.Topics {
		for j := range req.Topics[i].Partitions {
			switch id, epoch, ok := kafkawire.TransactionalProducer(req.Topics[i].Partitions[j].Records); {
			case !ok:
			case !found:
				found = true
				firstID = id
				firstEpoch = epoch
			case id != firstID || epoch != firstEpoch:
				return true, true
			}
		}
	}
	return found, false
}

// produceCode adapts an append's error code to the Produce version. From version 11 on, INVALID_TXN_STATE becomes
// TRANSACTION_ABORTABLE (KIP-890).
func produceCode(version, code int16) int16 {
	if code == kerr.InvalidTxnState.Code && version >= 11 {
		return kerr.TransactionAbortable.Code
	}
	return code
}
