package server

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// judgeTransaction looks for batches of a transaction. As in Kafka, their headers decide: a request
// with one needs WRITE on its transactional id, or all of it fails. In a request without one the
// id means nothing. An error closes the connection.
func (p *producing) judgeTransaction(req *kmsg.ProduceRequest) error {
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
		p.transaction = req.TransactionID
		r.Producer.NoteID(*req.TransactionID)
		r.c.earlier.batches.add(r.slot)
		return r.c.await(r.c.earlier.transactions)
	}
	return nil
}

// refuseAll fails every partition of a request that no client library sends, and logs it.
func (p *producing) refuseAll(why *proxy.KafkaError) {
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
				found, firstID, firstEpoch = true, id, epoch
			case id != firstID || epoch != firstEpoch:
				return true, true
			}
		}
	}
	return found, false
}

// produceCode returns an append's code for a version of Produce. From version 11 on a client is told
// that it may abort the transaction and go on (KIP-890).
func produceCode(version, code int16) int16 {
	if code == kerr.InvalidTxnState.Code && version >= 11 {
		return kerr.TransactionAbortable.Code
	}
	return code
}
