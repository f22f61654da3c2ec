package server

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// NOT_LEADER_OR_FOLLOWER names the partition's leader and its address (KIP-951), so that the client needs no Metadata.
//
// A hint that is not newer than what franz-go knows makes it retry without refreshing its metadata. So there is none while epochs
// are constant, none from a node that is cut off, and none that names this node, whose error is then meant to cause a refresh.

// The first versions with hints.
const (
	firstProduceWithHints = 10
	firstFetchWithHints   = 16
)

// leaderHints finds the leaders for one response.
type leaderHints struct {
	view    *proxy.View
	live    map[int32]proxy.Endpoint
	allowed rights.Topics
	needs   rights.Operations
	named   []int32 // the leaders that it has returned, each once
}

// replyWithHints calls reply on another goroutine, once a leadership transfer that may have caused the errors has ended. A client
// gets hints only for the topics on which it is known to have the permission that it needs.
func (r *request) replyWithHints(allowed rights.Topics, needs rights.Operations, reply func(*leaderHints)) {
	// The connection may have ended, so its end cannot wait for this goroutine.
	go r.Guard(r.API, func() {
		r.Cluster.AwaitNewLeaders(r.c.srv.stopCtx)
		v := r.Cluster.View()
		reply(&leaderHints{view: v, live: v.LiveNodes(r.Listener), allowed: allowed, needs: needs})
	})
}

// of returns the leader of a partition with an error, or -1 and -1 if the client gets no hint. id is the one in the request, if any.
func (h *leaderHints) of(name string, id [16]byte, partition int32, code int16) (leader, epoch int32) {
	t := h.view.Topics.Named(name)
	if code != kerr.NotLeaderForPartition.Code || !t.Has(partition) || id != proxy.NoTopicID && id != t.KafkaID {
		return -1, -1
	}

	if !h.mayTell(name) {
		return -1, -1
	}

	p := &t.Partitions[partition]
	if !h.knowsNewerLeader(p) {
		return -1, -1
	}

	if !slices.Contains(h.named, p.Leader) {
		h.named = append(h.named, p.Leader)
	}
	return p.Leader, t.LeaderEpoch(partition)
}

// mayTell reports whether the client is known to have the permission on a topic that its request needs.
func (h *leaderHints) mayTell(topic string) bool {
	return h.allowed.Operations(topic)&h.needs != 0
}

// knowsNewerLeader reports whether another live node leads the partition, in an epoch that can be newer than the client's.
func (h *leaderHints) knowsNewerLeader(p *proxy.Partition) bool {
	if h.view.Contact == proxy.CutOff || p.EpochRise == 0 {
		return false
	}

	_, live := h.live[p.Leader]
	return live && p.Leader != h.view.Self
}

// brokers returns the addresses of the leaders that the hints name.
func (h *leaderHints) brokers() (all []kmsg.MetadataResponseBroker) {
	for _, n := range h.view.Nodes {
		if slices.Contains(h.named, n.ID) {
			all = append(all, shownBroker(n, h.live[n.ID]))
		}
	}
	return all
}

func (h *leaderHints) addToProduce(resp *kmsg.ProduceResponse) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = h.of(t.Topic, t.TopicID, p.Partition, p.ErrorCode)
		}
	}
	for _, b := range h.brokers() {
		resp.Brokers = append(resp.Brokers, kmsg.ProduceResponseBroker(b))
	}
}

func (h *leaderHints) addToFetch(resp *kmsg.FetchResponse) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = h.of(t.Topic, t.TopicID, p.Partition, p.ErrorCode)
		}
	}
	for _, b := range h.brokers() {
		resp.Brokers = append(resp.Brokers, kmsg.FetchResponseBroker(b))
	}
}

func produceWantsHints(version int16, resp *kmsg.ProduceResponse) bool {
	notLeader := func(p kmsg.ProduceResponseTopicPartition) bool { return p.ErrorCode == kerr.NotLeaderForPartition.Code }
	return version >= firstProduceWithHints &&
		slices.ContainsFunc(resp.Topics, func(t kmsg.ProduceResponseTopic) bool { return slices.ContainsFunc(t.Partitions, notLeader) })
}

func fetchWantsHints(version int16, resp *kmsg.FetchResponse) bool {
	notLeader := func(p kmsg.FetchResponseTopicPartition) bool { return p.ErrorCode == kerr.NotLeaderForPartition.Code }
	return version >= firstFetchWithHints &&
		slices.ContainsFunc(resp.Topics, func(t kmsg.FetchResponseTopic) bool { return slices.ContainsFunc(t.Partitions, notLeader) })
}
