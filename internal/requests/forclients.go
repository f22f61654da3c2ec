package requests

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/coordinator"
	"lockstep/proxy"
)

// ForClients adapts a coordinator to the proxy's interface. It returns nil for nil.
func ForClients(c *coordinator.Coordinator) proxy.Coordinator {
	if c == nil {
		return nil
	}
	return forClients{c}
}

type forClients struct{ *coordinator.Coordinator }

func (c forClients) Join(req *kmsg.JoinGroupRequest, from proxy.Sender, respond func(*kmsg.JoinGroupResponse)) {
	c.Coordinator.Join(req, coordinator.Client(from), respond)
}

func (c forClients) ConsumerHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest, from proxy.Sender, visible func([]string) ([]string, int16),
	respond func(*kmsg.ConsumerGroupHeartbeatResponse)) {
	h := &coordinator.ModernHeartbeat{ConsumerGroupHeartbeatRequest: req, Client: coordinator.Client(from), Respond: respond}
	if !c.MatchPattern(h) {
		return
	}
	if h.Matches != nil {
		var code int16
		if h.Matches.Topics, code = visible(h.Matches.Topics); code != 0 {
			resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
			resp.ErrorCode = code
			respond(resp)
			return
		}
	}
	c.ModernHeartbeat(h)
}

func (c forClients) Commit(req *kmsg.OffsetCommitRequest, retentionMs int64, offsets []proxy.OffsetToCommit, done func(int16, []int16)) {
	grace := idleAfter.Milliseconds()
	if retentionMs >= 0 && retentionMs < math.MaxInt64-grace {
		retentionMs += grace
	}

	commit := consumers.OffsetCommit{Group: req.Group, RetentionMs: retentionMs, Offsets: make([]consumers.OffsetToCommit, len(offsets))}
	for i, o := range offsets {
		commit.Offsets[i] = consumers.OffsetToCommit{TP: fsm.TP(o.Partition), Offset: o.Offset, Metadata: o.Metadata, LeaderEpoch: consumers.LeaderEpochOf(o.LeaderEpoch)}
	}
	by := coordinator.Committer{MemberID: req.MemberID, Instance: req.InstanceID, Generation: req.Generation, Version: req.Version}
	c.Coordinator.Commit(by, commit, done)
}

func (c forClients) DeleteOffsets(group string, topics []proxy.TopicOffsets, done func(int16, map[string]bool)) {
	offsets := make([]coordinator.TopicPartitions, len(topics))
	for i, t := range topics {
		offsets[i].Topic = t.Topic
		for _, p := range t.Partitions {
			offsets[i].Partitions = append(offsets[i].Partitions, fsm.TP(p))
		}
	}
	c.Coordinator.DeleteOffsets(group, offsets, done)
}

func (c forClients) ShareHeartbeat(req *kmsg.ShareGroupHeartbeatRequest, from proxy.Sender, respond func(*kmsg.ShareGroupHeartbeatResponse)) {
	c.Coordinator.ShareHeartbeat(req, coordinator.Client(from), respond)
}

func (c forClients) StreamsHeartbeat(req *kmsg.StreamsGroupHeartbeatRequest, from proxy.Sender) (resp *kmsg.StreamsGroupHeartbeatResponse, missing []kmsg.CreateTopicsRequestTopic) {
	done := make(chan struct{})
	c.Coordinator.StreamsHeartbeat(req, coordinator.Client(from), func(r *kmsg.StreamsGroupHeartbeatResponse, topics []kmsg.CreateTopicsRequestTopic) {
		resp = r
		missing = topics
		close(done)
	})
	<-done // the coordinator also responds when it ends
	return resp, missing
}

func (c forClients) AlterShareOffsets(group string, starts map[proxy.TopicPartition]int64, deleted []uint64) *proxy.KafkaError {
	a := consumers.AlterShareOffsets{Group: []byte(group), Deleted: deleted}
	for tp, offset := range starts {
		a.Starts = append(a.Starts, consumers.StartOffset{TP: fsm.TP(tp), Offset: offset})
	}
	done := make(chan *proxy.KafkaError, 1)
	c.Coordinator.AlterShareOffsets(a, func(code int16, message string) { done <- proxy.ReadError(code, &message) })
	return <-done // the coordinator also responds when it ends
}
