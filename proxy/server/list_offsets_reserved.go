package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// hideUnfinishedGaps moves a log end offset or a last stable offset that follows a filler back to the start of its gap. The broker
// gets a gap in several batches, and the offset before the log end must keep its record until the broker has the next one.
func hideUnfinishedGaps(r *client.Request, req *kmsg.ListOffsetsRequest, got *kmsg.ListOffsetsResponse) {
	v := r.Cluster.View()
	gaps := make(map[partitionKey]proxy.Reserved)
	for _, t := range req.Topics {
		topic := v.Topics.Named(t.Topic)
		for _, p := range t.Partitions {
			if p.Timestamp != latestTimestamp || !topic.Has(p.Partition) {
				continue
			}
			if reserved := r.Cluster.Reserved(topic.At(p.Partition)); reserved.GapLength > 0 {
				gaps[partitionKey{t.Topic, p.Partition}] = reserved
			}
		}
	}

	for _, t := range got.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			gap := gaps[partitionKey{t.Topic, p.Partition}]
			if start := gap.End - gap.GapLength; p.Offset > start && p.Offset <= gap.End {
				p.Offset = max(start, r.Cluster.LogStart(v.Topics.Named(t.Topic).At(p.Partition)))
			}
		}
	}
}
