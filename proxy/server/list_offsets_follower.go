package server

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// listingReplicaID returns the replica id with which the local broker responds to ListOffsets.
func (s *Server) listingReplicaID() int32 {
	if s.cfg.BrokerDefects().MayFollow {
		return kafkawire.DebuggingReplicaID
	}
	return -1
}

// hideUnstable applies read_committed to the response of a broker that has ignored the isolation level. The last stable offset is
// the state machine's. Every transaction below it is decided, although the broker may get its marker a moment later.
func hideUnstable(r *client.Request, req *kmsg.ListOffsetsRequest, got *kmsg.ListOffsetsResponse) {
	asked := make(map[partitionKey]int64)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			asked[partitionKey{t.Topic, p.Partition}] = p.Timestamp
		}
	}

	v := r.Cluster.View()
	for _, t := range got.Topics {
		topic := v.Topics.Named(t.Topic)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			timestamp := asked[partitionKey{t.Topic, p.Partition}]
			isSearch := timestamp >= 0 || timestamp == maxTimestamp
			if p.ErrorCode != 0 || !isSearch && timestamp != latestTimestamp {
				continue
			}

			stable, known := stableOffset(r, topic, p.Partition)
			switch {
			case !known:
				*p = unknownOffset(p.Partition, kerr.NotLeaderForPartition.Code)
			case !isSearch:
				p.Offset = min(p.Offset, stable)
			case p.Offset >= stable:
				*p = unknownOffset(p.Partition, 0)
			}
		}
	}
}

func stableOffset(r *client.Request, topic *proxy.Topic, partition int32) (stable int64, known bool) {
	if !topic.Has(partition) {
		return 0, false
	}
	stable, _, known = r.Transactions.StableOffset(topic.At(partition))
	return stable, known
}
