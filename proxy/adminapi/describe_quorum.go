package adminapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// metadataTopic has the one partition whose quorum Kafka describes.
const metadataTopic = "__cluster_metadata"

// DescribeQuorum 0 to 2.
//
// The Raft group of the catalog is reported as Kafka's metadata quorum: its term as the epoch, its learners as observers, and
// its commit index + 1 as the high watermark. Deviations from Kafka: a node's progress is from its last announcement, so it may
// be slightly stale; there are no controller endpoints.
func describeQuorum(r *client.Request, req *kmsg.DescribeQuorumRequest) (kmsg.Response, error) {
	denied, err := r.Denied(r.May().DescribeCluster(r.Context))
	if err != nil {
		return nil, err
	}
	resp := kmsg.NewPtrDescribeQuorumResponse()
	resp.ErrorCode, resp.ErrorMessage = denied.Wire()
	if denied != nil {
		return resp, nil
	}
	client.Outline(resp, req)
	known := len(req.Topics) == 1 && req.Topics[0].Topic == metadataTopic &&
		len(req.Topics[0].Partitions) == 1 && req.Topics[0].Partitions[0].Partition == 0
	q := r.Cluster.Quorum()
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			switch {
			case !known:
				p.ErrorCode, p.ErrorMessage = proxy.Errorf(kerr.UnknownTopicOrPartition, "only the quorum of %s, partition 0, can be described", metadataTopic).Wire()
			case q.Leader < 0:
				p.ErrorCode, p.ErrorMessage = proxy.Errorf(kerr.NotLeaderForPartition, "the catalog has no leader now").Wire()
			default:
				p.LeaderID = q.Leader
				p.LeaderEpoch = int32(q.Term)
				p.HighWatermark = int64(q.Commit) + 1
				p.CurrentVoters = replicaStates(q.Voters)
				p.Observers = replicaStates(q.Observers)
				for _, m := range q.Voters {
					resp.Nodes = append(resp.Nodes, kmsg.DescribeQuorumResponseNode{NodeID: m.Node})
				}
			}
		}
	}
	return resp, nil
}

func replicaStates(members []proxy.QuorumMember) []kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
	all := make([]kmsg.DescribeQuorumResponseTopicPartitionReplicaState, 0, len(members))
	for _, m := range members {
		s := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		s.ReplicaID = m.Node
		s.LogEndOffset = -1
		if !m.LastAnnouncement.IsZero() {
			s.LogEndOffset = int64(m.Commit) + 1
			s.LastFetchTimestamp = m.LastAnnouncement.UnixMilli()
		}
		if m.CaughtUp {
			s.LastCaughtUpTimestamp = m.LastAnnouncement.UnixMilli()
		}
		all = append(all, s)
	}
	return all
}
