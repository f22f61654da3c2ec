package coordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// A share group (KIP-932) has member epochs, but its members share partitions, so nothing is revoked. Even an empty share group cannot
// change its type: its name is free only after the group is deleted.

// shareProtocol is the protocol type of share groups, and the name of their type.
const shareProtocol = "share"

// isShare reports whether g is a share group. g may be nil.
func (g *group) isShare() bool { return g.typeName() == shareProtocol }

type shareType struct{ consumerType }

func (shareType) name() string { return shareProtocol }
func (shareType) fillUpdate(_ *modernGroup, u *consumers.UpdateMembers) {
	u.Type = consumers.ShareGroupUpdate
}
func (shareType) state(*Topics) string { return "Stable" }
func (shareType) assign(t *Topics, members []*consumers.ModernMember) {
	t.assign(members, assignShared)
}
func (shareType) exclusiveResources(*consumers.ModernMember, fsm.TP) []resource { return nil }
func (shareType) forEachSubscription(*modernGroup, func([]string))              {}

// partitionCount counts each partition twice, because two members share it. A member that would otherwise be idle gets one more partition.
// That one is not counted, because the size limit for members already bounds their number.
func (s shareType) partitionCount(t *Topics, members []*consumers.ModernMember) int {
	return min(2, len(members)) * s.consumerType.partitionCount(t, members)
}

func (shareType) admit(c *Coordinator, g *group, _ *ModernHeartbeat, next *consumers.ModernMember, changed bool) *refusal {
	if changed || g.modern.topicsVersion != c.topics.Version {
		return c.checkSharePartitionLimit(g.name, c.topics.subscribedIDs(next))
	}
	return nil
}

// needsFullResponse is also true if the member's epoch shows that it has missed a response.
func (s shareType) needsFullResponse(h *ModernHeartbeat, m *consumers.ModernMember, owned []fsm.TP) bool {
	return h.MemberEpoch != m.Epoch || s.consumerType.needsFullResponse(h, m, owned)
}

// lookUpGroup returns a group, or nil. It also loads a share group that was created in the catalog before any member joined.
func (c *Coordinator) lookUpGroup(name string) *group {
	if c.groups[name] == nil && !c.closed {
		c.log.Read(func(s *fsm.Group) {
			if stored := s.Catalog.Consumers.Groups[name]; stored != nil && stored.Shared != nil {
				g := c.newGroup(name)
				g.makeModern(shareType{})
				c.applyUpdate(g, &consumers.UpdateMembers{Metadata: stored.Members.GroupMetadata})
				c.groups[name] = g
			}
		})
	}
	return c.groups[name]
}

func (c *Coordinator) loadShareGroups() {
	var names []string
	c.log.Read(func(s *fsm.Group) { names = slices.Collect(maps.Keys(s.Catalog.Consumers.ShareGroups())) })
	for _, name := range names {
		c.lookUpGroup(name)
	}
}

// ShareHeartbeat converts a ShareGroupHeartbeat, and passes it to ModernHeartbeat.
func (c *Coordinator) ShareHeartbeat(req *kmsg.ShareGroupHeartbeatRequest, client Client, respond func(*kmsg.ShareGroupHeartbeatResponse)) {
	converted := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: req.GroupID, MemberID: req.MemberID, MemberEpoch: req.MemberEpoch,
		RackID: req.RackID, SubscribedTopicNames: req.SubscribedTopicNames, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	h := &ModernHeartbeat{ConsumerGroupHeartbeatRequest: converted, Client: client, kind: shareType{}}
	h.Respond = func(r *kmsg.ConsumerGroupHeartbeatResponse) {
		resp := &kmsg.ShareGroupHeartbeatResponse{ErrorCode: r.ErrorCode, ErrorMessage: r.ErrorMessage, MemberID: r.MemberID,
			MemberEpoch: r.MemberEpoch, HeartbeatIntervalMillis: r.HeartbeatIntervalMillis}
		if r.Assignment != nil {
			resp.Assignment = new(kmsg.ShareGroupHeartbeatResponseAssignment)
			for _, t := range r.Assignment.Topics {
				resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
					kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition(t))
			}
		}
		respond(resp)
	}
	if req.MemberEpoch == joinEpoch && len(req.SubscribedTopicNames) == 0 {
		h.refuse(refusalf(kerr.InvalidRequest, "SubscribedTopicNames must be set in first request."))
		return
	}
	c.ModernHeartbeat(h)
}

// checkSharePartitionLimit returns a refusal if adding these distinct topics would exceed consumers.MaxSharePartitions.
func (c *Coordinator) checkSharePartitionLimit(name string, topics []uint64) (r *refusal) {
	c.log.Read(func(s *fsm.Group) {
		if !s.Catalog.Consumers.SharePartitionsFit(s.Catalog, name, topics) {
			c.shareGroupRefusal.Store(&pastRefusal{at: time.Now()})
			r = refusalf(kerr.GroupMaxSizeReached,
				"Share groups would read more than %d partitions together: delete unused share groups.", consumers.MaxSharePartitions)
		}
	})
	return r
}

// AlterShareOffsets sets or deletes start offsets of a share group without members.
func (c *Coordinator) AlterShareOffsets(req consumers.AlterShareOffsets, done func(code int16, message string)) {
	req.Term = c.term
	name := string(req.Group)
	cmd := fsm.Control(fsm.KindAlterShareOffsets, req)
	topics := make(map[uint64]bool)
	for _, at := range req.Starts {
		topics[at.TP.Topic] = true
	}
	c.withGroup(name, func(g *group) {
		r := c.checkSharePartitionLimit(name, slices.Collect(maps.Keys(topics)))
		switch {
		case !validGroupID(name):
			r = refusalf(kerr.InvalidGroupID, "GroupId can't be empty, or longer than %d bytes.", consumers.MaxGroupID)
		case g != nil && !g.isShare():
			r = refusalf(kerr.GroupIDNotFound, "Group %s is not a share group.", name)
		case !c.fitsInEntry(cmd):
			r = refusalf(kerr.InvalidRequest, "The request is larger than raft.max_entry_bytes: name fewer partitions.")
		case c.exceedsGroupLimit(g, name):
			r = refusalf(kerr.GroupMaxSizeReached, "The cluster has no room for another group: delete unused ones.")
		}
		if r != nil {
			done(r.code, r.message)
			return
		}
		c.log.Propose(cmd, func(r fsm.Result, err error) {
			if err != nil {
				r.Code = kerr.NotCoordinator.Code
			}
			done(r.Code, r.Message)
		})
	}, func() { done(kerr.NotCoordinator.Code, "") })
}

// DescribeShare returns a share group. It returns false for a group of any other type.
func (c *Coordinator) DescribeShare(name string) (kmsg.ShareGroupDescribeResponseGroup, bool) {
	described, ok := c.describeModernGroup(name, shareProtocol)
	d := kmsg.ShareGroupDescribeResponseGroup{GroupID: name, GroupState: described.State, GroupEpoch: described.Epoch,
		AssignmentEpoch: described.AssignmentEpoch, Assignor: shareAssignor}
	for _, m := range described.Members {
		one := kmsg.ShareGroupDescribeResponseGroupMember{MemberID: m.MemberID, RackID: m.RackID, MemberEpoch: m.MemberEpoch,
			ClientID: m.ClientID, ClientHost: m.ClientHost, SubscribedTopicNames: m.SubscribedTopics}
		for _, t := range m.Assignment.TopicPartitions {
			one.Assignment.TopicPartitions = append(one.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition(t))
		}
		d.Members = append(d.Members, one)
	}
	return d, ok
}
