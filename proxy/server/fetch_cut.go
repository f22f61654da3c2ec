package server

import (
	"bytes"
	"context"
	"math"
	"runtime"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// The leader merges several producers' small batches into one, and a broker always returns a response's first batch whole, even
// above the fetch limits. A consumer that expects small batches may reject that, so the node cuts a merged batch to size.
//
// For the other partitions the broker omits a batch above the limit (the partition is "passed over"). A consumer that never
// rotates its partitions would starve them while the first has records, so the node refetches them.

// cuts bounds how many batches are cut at once: each takes a compressor's memory.
var cuts = make(chan struct{}, runtime.GOMAXPROCS(0))

// asLimit returns a request's byte limit. A limit too small for any batch means "one whole batch": nothing is cut.
func asLimit(n int) int {
	if n <= kafkawire.BatchHeaderLen {
		return math.MaxInt
	}
	return n
}

// withinLimit cuts an oversized first batch to the piece at the fetch offset. Other records are returned unchanged. p
// may be nil.
func (p *fetchPart) withinLimit(records []byte) []byte {
	if p == nil {
		return records
	}
	b, oversized := kafkawire.Oversized(records, p.limit)
	if !oversized {
		return records
	}
	cuts <- struct{}{}
	defer func() { <-cuts }()
	piece, err := kafkawire.Cut(b, p.offset, p.limit)
	if err != nil {
		return records // not merged, or damaged: pass it on as Kafka would
	}
	return piece
}

// passedOver reports whether a partition may be empty only because its next batch is a merged one above its limit. room is the
// unused part of the request's max_bytes.
func (f *fetchState) passedOver(p *fetchPart, records []byte, e ends, room int) bool {
	if len(f.parts) == 1 || p == nil || !p.served() || p.awaitsGap() {
		return false
	}
	if !p.hasSmallLimit() || p.limit > room {
		return false
	}
	if p.offset >= e.readable(f.req.ReadCommitted) {
		return false
	}
	_, _, err := kafkawire.ParseBatch(records)
	return err != nil
}

// withPassedOver adds a piece of the next batch to the partitions that were passed over. It may ask
// the broker. If that fails, they stay without records, as the broker left them.
func (f *fetchState) withPassedOver(resp *kmsg.FetchResponse) *kmsg.FetchResponse {
	if !f.small {
		return resp
	}
	brokerReq, empty := f.refetchRequest(resp)
	if len(empty) == 0 {
		return resp
	}
	f.r.Memory.Release() // the second response may need this memory
	ctx, cancel := context.WithTimeout(f.r.Context, endOffsetTimeout)
	defer cancel()
	again, err := f.r.AskInternal[*kmsg.FetchResponse](ctx, brokerReq)
	if err != nil || f.lostSince() {
		return resp
	}
	for _, t := range again.Topics {
		for _, p := range t.Partitions {
			asked := f.find(t.Topic, p.Partition)
			b, _, err := kafkawire.ParseBatch(p.RecordBatches)
			f.restoreAppendTime(asked, b)
			if empty[asked] == nil || p.ErrorCode != 0 || err != nil {
				continue
			}
			if !b.MayBeMerged() || b.MayBeFiller() {
				continue
			}
			piece := asked.withinLimit(b)
			if len(piece) <= asked.limit {
				empty[asked].RecordBatches = f.shown(asked, bytes.Clone(piece))
			}
		}
	}
	return resp
}

// refetchRequest returns a Fetch for the passed-over partitions that still fit into the response, with limits large enough for a
// merged batch. It also returns those partitions' entries in resp.
func (f *fetchState) refetchRequest(resp *kmsg.FetchResponse) (*kmsg.FetchRequest, map[*fetchPart]*kmsg.FetchResponseTopicPartition) {
	req := kmsg.NewPtrFetchRequest()
	req.Version = f.version
	req.ReplicaID = -1
	req.MaxBytes = f.req.MaxBytes
	room := int(f.req.MaxBytes) - recordBytes(resp)
	empty := make(map[*fetchPart]*kmsg.FetchResponseTopicPartition)
	for _, t := range resp.Topics {
		topic := kmsg.FetchRequestTopic{Topic: t.Topic}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			asked := f.find(t.Topic, p.Partition)
			if p.ErrorCode != 0 || !f.passedOver(asked, p.RecordBatches, ends{p.LastStableOffset, p.HighWatermark}, room) {
				continue
			}
			part := kmsg.NewFetchRequestTopicPartition()
			part.Partition = p.Partition
			part.FetchOffset = asked.offset
			part.PartitionMaxBytes = kafkawire.MaxMergedBytes
			topic.Partitions = append(topic.Partitions, part)
			empty[asked] = p
			room -= asked.limit
		}
		if len(topic.Partitions) > 0 {
			req.Topics = append(req.Topics, topic)
		}
	}
	return req, empty
}

func recordBytes(resp *kmsg.FetchResponse) (n int) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			n += len(t.Partitions[i].RecordBatches)
		}
	}
	return n
}
