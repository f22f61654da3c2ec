package server

import "github.com/twmb/franz-go/pkg/kmsg"

// After a recovery or a restore, a consumer's position may lie beyond the log end offset, among the offsets that the partition has
// reserved. The broker would call that position out of range, and the consumer would reset it. The node therefore asks the broker
// at the end of its log instead. The broker checks the client's permission and waits as for any other consumer, and it responds as
// soon as the gap begins to arrive. Once the broker's log has reached the client's position, the client is served as usual.

// awaitsGap reports whether the broker is asked below the client's offset.
func (p *fetchPart) awaitsGap() bool { return p.skipped < 0 }

// awaitReservedOffsets lowers the offsets that are reserved, and that the broker does not have yet, to the end of the broker's log.
func awaitReservedOffsets(r *request, parts fetchParts) {
	for i := range parts {
		p := &parts[i]
		if !p.served() || p.offset > p.reservedEnd || p.skipped > 0 {
			continue
		}
		if end, known := r.Cluster.BrokerEnd(p.topic.At(p.partition)); known && end < p.offset {
			p.skipped = end - p.offset
			p.offset = end
		}
	}
}

// showAsEnd makes the response of a partition that awaits its gap look as if the log ended at the client's offset. Whatever the
// broker has returned lies below that offset, or is read again by the next request.
func (p *fetchPart) showAsEnd(resp *kmsg.FetchResponseTopicPartition) {
	resp.RecordBatches = []byte{}
	resp.AbortedTransactions = resp.AbortedTransactions[:0]
	if resp.ErrorCode != 0 {
		return
	}

	end := max(resp.HighWatermark, p.offset-p.skipped)
	if resp.LastStableOffset == resp.HighWatermark {
		resp.LastStableOffset = end
	}
	resp.HighWatermark = end
}
