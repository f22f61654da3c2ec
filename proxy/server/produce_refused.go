package server

import (
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// A new producer must begin with sequence 0, so that no batch overtakes one that will be retried. But after a non-retriable error
// some clients continue with the next sequence. So the rejection is replicated (fsm.RefusedBatch) before the client gets the
// error, and every later leader accepts the sequence gap.

// maxDenied bounds the partitions for which a connection remembers denied batches.
const maxDenied = 1024

// refusedBatch reads the header of a batch. It reports false unless an idempotent producer sent it.
func refusedBatch(topic *proxy.Topic, partition int32, records []byte) (proxy.RefusedBatch, bool) {
	b, _, err := kafkawire.ParseBatch(records)
	if topic == nil || err != nil {
		return proxy.RefusedBatch{}, false
	}
	if b.ProducerID() < 0 || b.BaseSequence() < 0 || b.Count() < 1 {
		return proxy.RefusedBatch{}, false
	}
	return proxy.RefusedBatch{Partition: topic.At(partition), Producer: b.ProducerID(), Epoch: b.ProducerEpoch(), Sequence: b.BaseSequence(), Count: b.Count()}, true
}

// noteRefusal delays the response until the rejection in out is replicated, unless the client will send the records
// again. Java's client (java) does so for a batch that is too large: it splits the batch, and keeps the sequences.
func (p *produceState) noteRefusal(topic *proxy.Topic, records []byte, java bool, out *kmsg.ProduceResponseTopicPartition) {
	b, idempotent := refusedBatch(topic, out.Partition, records)
	splits := java && out.ErrorCode == kerr.MessageTooLarge.Code && b.Count > 1
	if !idempotent || splits || kerr.IsRetriable(kerr.ErrorForCode(out.ErrorCode)) {
		return
	}
	p.open.Add(1)
	p.r.c.srv.producer.Refused(b, p.deadline, func(noted bool) {
		p.r.Guard(p.r.API, func() {
			if !noted { // the client retries, and the next leader rejects it again
				out.ErrorRecords = nil
				setProduceError(out, kerr.NotLeaderForPartition.Code, "the batch is not written; send it again")
			}
			p.partitionDone()
		})
	})
}

// noteDenial remembers a producer's first batches if they fail authorization. An unauthorized client must not cause
// Raft log entries, so the rejection is replicated only once the client has the permission.
func (p *produceState) noteDenial(topic *proxy.Topic, records []byte, out *kmsg.ProduceResponseTopicPartition) {
	b, idempotent := refusedBatch(topic, out.Partition, records)
	if !idempotent || !rights.IsRefusal(out.ErrorCode) {
		return
	}
	h := &p.r.c.clientState
	all, known := h.denied[b.Partition]
	sameProducer := known && all.Producer == b.Producer && all.Epoch == b.Epoch
	switch {
	case b.Sequence == 0 && (known || len(h.denied) < maxDenied):
		if h.denied == nil {
			h.denied = make(map[proxy.TopicPartition]proxy.RefusedBatch)
		}
		h.denied[b.Partition] = b
	case sameProducer && all.Count == b.Sequence && b.Count <= math.MaxInt32-all.Count:
		all.Count += b.Count
		h.denied[b.Partition] = all
	}
}

// replicateDenials replicates what noteDenial remembered for a partition, ahead of its next batch.
func (p *produceState) replicateDenials(partition proxy.TopicPartition) {
	if b, known := p.r.c.clientState.denied[partition]; known {
		delete(p.r.c.clientState.denied, partition)
		p.r.c.srv.producer.Refused(b, p.deadline, func(bool) {})
	}
}
