package server

import (
	"bytes"
	"context"
	"math"
	"runtime"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/client"
)

// A broker returns the first batch of a response whole, whatever the limits. A consumer may rely on
// its producers' batches being small, and refuse a larger response. So a merged batch is cut.
//
// Of the other partitions the broker returns no batch above their limit. A consumer that always names
// them in the same order would wait there while the first has records. So those are read again.

// cuts bounds how many batches are cut at once: each takes a compressor's memory.
var cuts = make(chan struct{}, runtime.GOMAXPROCS(0))

// asLimit returns a request's limit in bytes. One that no batch can meet asks for one whole batch.
func asLimit(n int) int {
	if n <= kafkawire.BatchHeaderLen {
		return math.MaxInt
	}
	return n
}

// withinLimit returns a partition's records as they are, or the piece of the first batch at which the
// client reads. p may be nil.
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
	piece, err := kafkawire.Cut(b, p.offset, math.MaxInt64, p.limit)
	if err != nil {
		return records // no merged batch, or a damaged one: the client sees what Kafka would show
	}
	return piece
}

// passedOver reports whether a partition may have got no batch because its next one is merged. room is
// what the answer leaves of the request's limit.
func (f *fetching) passedOver(p *fetchPart, records []byte, e ends, room int) bool {
	if len(f.parts) == 1 || p == nil || !p.served() || p.limit >= kafkawire.MaxMergedBytes ||
		p.limit > room || p.offset >= f.readable(e) {
		return false
	}
	_, _, err := kafkawire.ParseBatch(records)
	return err != nil
}

// withPassedOver adds a piece of the next batch to the partitions that were passed over. It may ask
// the broker. If that fails, they stay without records, as the broker left them.
func (f *fetching) withPassedOver(resp *kmsg.FetchResponse) *kmsg.FetchResponse {
	if !f.small {
		return resp
	}
	question, empty := f.askAgain(resp)
	if len(empty) == 0 {
		return resp
	}
	f.r.Memory.Release() // the second answer may need its room
	ctx, cancel := context.WithTimeout(f.r.Context, endOffsetTimeout)
	defer cancel()
	again, err := client.Question[*kmsg.FetchResponse](ctx, &f.r.Request, question)
	if err != nil || f.lostSince() {
		return resp
	}
	for _, t := range again.Topics {
		for _, p := range t.Partitions {
			asked := f.find(t.Topic, p.Partition)
			b, _, err := kafkawire.ParseBatch(p.RecordBatches)
			f.showCleaned(asked, b)
			if empty[asked] == nil || p.ErrorCode != 0 || err != nil || !b.MayBeMerged() || b.MayBeFiller() {
				continue
			}
			if piece := asked.withinLimit(b); len(piece) <= asked.limit {
				empty[asked].RecordBatches = f.shown(asked, bytes.Clone(piece))
			}
		}
	}
	return resp
}

// askAgain returns the partitions that were passed over, as far as the answer has room for them, and
// a request that leaves room for a merged batch of each.
func (f *fetching) askAgain(resp *kmsg.FetchResponse) (*kmsg.FetchRequest, map[*fetchPart]*kmsg.FetchResponseTopicPartition) {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxBytes = f.r.Version, -1, f.req.MaxBytes
	room := int(f.req.MaxBytes)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			room -= len(p.RecordBatches)
		}
	}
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
			part.Partition, part.FetchOffset, part.PartitionMaxBytes = p.Partition, asked.offset, kafkawire.MaxMergedBytes
			topic.Partitions, empty[asked], room = append(topic.Partitions, part), p, room-asked.limit
		}
		if len(topic.Partitions) > 0 {
			req.Topics = append(req.Topics, topic)
		}
	}
	return req, empty
}
