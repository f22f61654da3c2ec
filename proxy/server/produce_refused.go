package server

import (
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// A new producer must begin with sequence 0, so that no batch overtakes one that will be sent again.
// After a refusal that is not retriable, some clients go on with the next sequence. So the cluster
// learns of such a refusal before the client does (fsm.RefusedBatch).

// maxDenied bounds the partitions for which a connection remembers denied batches.
const maxDenied = 1024

// refusedBatch reads the header of a batch. It reports false unless an idempotent producer sent it.
func refusedBatch(topic *proxy.Topic, partition int32, records []byte) (proxy.RefusedBatch, bool) {
	b, _, err := kafkawire.ParseBatch(records)
	if topic == nil || err != nil || b.ProducerID() < 0 || b.BaseSequence() < 0 || b.Count() < 1 {
		return proxy.RefusedBatch{}, false
	}
	return proxy.RefusedBatch{Partition: topic.At(partition), Producer: b.ProducerID(), Epoch: b.ProducerEpoch(), Sequence: b.BaseSequence(), Count: b.Count()}, true
}

// noteRefusal holds the answer back until the cluster knows of the error in out, if the client will
// not send the records again. java says that the client is Java's: it splits a batch that is too
// large, and sends the parts with the same sequences.
func (p *producing) noteRefusal(topic *proxy.Topic, records []byte, java bool, out *kmsg.ProduceResponseTopicPartition) {
	b, idempotent := refusedBatch(topic, out.Partition, records)
	splits := java && out.ErrorCode == kerr.MessageTooLarge.Code && b.Count > 1
	if !idempotent || splits || kerr.IsRetriable(kerr.ErrorForCode(out.ErrorCode)) {
		return
	}
	p.open.Add(1)
	p.r.c.srv.producer.Refused(b, p.deadline, func(noted bool) {
		p.r.Guard(p.r.API, func() {
			if !noted { // the next leader refuses it again
				out.ErrorRecords = nil
				setProduceError(out, kerr.NotLeaderForPartition.Code, "the batch is not written; send it again")
			}
			p.answered()
		})
	})
}

// noteDenial remembers first batches that the client may not write. Such a client must not cause
// entries in the Raft log, so the cluster learns of them when the client has the permission.
func (p *producing) noteDenial(topic *proxy.Topic, records []byte, out *kmsg.ProduceResponseTopicPartition) {
	b, idempotent := refusedBatch(topic, out.Partition, records)
	if !idempotent || !rights.IsRefusal(out.ErrorCode) {
		return
	}
	h := &p.r.c.habits
	switch all, known := h.denied[b.Partition]; {
	case b.Sequence == 0 && (known || len(h.denied) < maxDenied):
		if h.denied == nil {
			h.denied = make(map[proxy.TopicPartition]proxy.RefusedBatch)
		}
		h.denied[b.Partition] = b
	case known && all.Producer == b.Producer && all.Epoch == b.Epoch && all.Count == b.Sequence && b.Count <= math.MaxInt32-all.Count:
		all.Count += b.Count
		h.denied[b.Partition] = all
	}
}

// tellDenials passes on what noteDenial remembers of a partition, before the next batch.
func (p *producing) tellDenials(partition proxy.TopicPartition) {
	if b, known := p.r.c.habits.denied[partition]; known {
		delete(p.r.c.habits.denied, partition)
		p.r.c.srv.producer.Refused(b, p.deadline, func(bool) {})
	}
}
