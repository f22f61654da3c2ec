package proxy

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/kafkaconfig"
)

// OffsetsTopic shows the committed offsets to lag monitors. It has one read-only partition, which the coordinator
// serves from its memory. It is not among a View's Topics, and no broker has it.
const OffsetsTopic = "__consumer_offsets"

var offsetsTopicID = [16]byte([]byte("consumer_offsets"))

// OffsetsLog is that partition during one Raft term of the coordinator. Its log start offset is 0.
type OffsetsLog interface {
	// Read returns about maxBytes of batches from an offset on, and the log end offset. If there are none, it
	// waits. The code is OFFSET_OUT_OF_RANGE or NOT_LEADER_OR_FOLLOWER, if any.
	Read(ctx context.Context, from int64, maxBytes int, wait time.Duration) (batches []byte, end int64, code int16)
	// End returns the log end offset.
	End() int64
	// Search returns the first record at or after a time, or -1, -1 if there is none. A negative time finds the newest record.
	Search(ms int64) (offset, timestampMs int64)
}

// Shown returns a topic that clients can see: one of v.Topics, or OffsetsTopic. It returns nil for any other name.
func (v *View) Shown(name string) *Topic {
	if name != OffsetsTopic {
		return v.Topics.Named(name)
	}
	p := Partition{Leader: v.Coordinator}
	for _, n := range v.Nodes {
		p.Replicas = append(p.Replicas, n.ID)
		if n.Alive {
			p.ISR = append(p.ISR, n.ID)
		}
	}
	return &Topic{Name: name, KafkaID: offsetsTopicID, Config: map[string]string{kafkaconfig.CleanupPolicy: "compact"},
		Partitions: []Partition{p}}
}

// ServesOffsets is Serves for the OffsetsTopic.
func (v *View) ServesOffsets(partition int32) int16 {
	switch {
	case partition != 0:
		return kerr.UnknownTopicOrPartition.Code
	case v.Coordinator != v.Self:
		return kerr.NotLeaderForPartition.Code
	}
	return 0
}
