package server

import "github.com/twmb/franz-go/pkg/kmsg"

// After a recovery or a restore, a consumer's position may lie beyond the log end offset, among the offsets that the partition has
// reserved. The broker would call that position out of range, and the consumer would reset it. The node therefore asks the broker
// at the end of its log instead. The broker checks the client's permission and waits as for any other consumer, and it responds as
// soon as the gap begins to arrive.
//
// Once the broker has the whole gap, it is asked at the gap's last offset, so that no consumer reads millions of placeholders.

// awaitsGap reports whether the broker is asked below the client's offset.
func (p *fetchPart) awaitsGap() bool { return p.skipped < 0 }

// passReservedOffsets chooses where the broker is asked for the partitions whose offsets are reserved.
func passReservedOffsets(r *request, parts fetchParts) {
	for i := range parts {
		p := &parts[i]
		if !p.served() || p.reserved.End == 0 || p.offset > p.reserved.End {
			continue
		}

		brokerEnd, known := r.Cluster.BrokerEnd(p.topic.At(p.partition))
		switch {
		case !known:
		case brokerEnd < p.offset && !p.isMoved():
			p.moveTo(brokerEnd)
		case brokerEnd >= p.reserved.End && p.isInGap():
			p.moveTo(p.reserved.End - 1) // the last filler may have to show the client where the log ends
		}
	}
}

func (p *fetchPart) isInGap() bool {
	return p.offset >= p.reserved.End-p.reserved.GapLength && p.offset < p.reserved.End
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
