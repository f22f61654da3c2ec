package kafkawire

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// LeaderEndpointID is the broker id under which a node registers with its broker's KRaft controller, so that the broker can follow
// it. Brokers store it in their metadata, so it never changes.
const LeaderEndpointID = 2_147_000_000

// What a broker demands of a consumer's requests about a partition that it follows.
const (
	// FirstFollowerFetch is the first version of Fetch that a follower serves (KIP-392).
	FirstFollowerFetch = 11
	// DebuggingReplicaID makes a follower respond to ListOffsets. The isolation level is then ignored.
	DebuggingReplicaID = -2
)

// RealBrokers returns the brokers of a Metadata response without the node's leader endpoint.
func RealBrokers(resp *kmsg.MetadataResponse) []kmsg.MetadataResponseBroker {
	return slices.DeleteFunc(slices.Clone(resp.Brokers), func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == LeaderEndpointID })
}
