package coordinator

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// A share group (KIP-932) has member epochs, but its members share partitions, so there is no revocation. A name belongs to one
// type of group until that group is deleted.

// shareProtocol is the protocol type of share groups, and the name of their type.
const shareProtocol = "share"

// isShare says whether g is a share group; g may be nil.
func (g *group) isShare() bool { return g.typeName() == shareProtocol }

type shareType struct{ consumerType }

func (shareType) name() string                                       { return shareProtocol }
func (shareType) mark(_ *modernGroup, u *consumers.UpdateMembers)    { u.Of = consumers.OfShareGroup }
func (shareType) state(*Topics) string                               { return "Stable" }
func (shareType) assign(t *Topics, members []*consumers.EpochMember) { t.assign(members, assignShared) }
func (shareType) claims(*consumers.EpochMember, fsm.TP) []claim      { return nil }
func (shareType) subscriptions(*modernGroup, func([]string))         {}

// partitions counts two members for each partition. Only a member that would have none adds one more, for a name that it has sent.
func (s shareType) partitions(t *Topics, members []*consumers.EpochMember) int {
	return min(2, len(members)) * s.consumerType.partitions(t, members)
}

func (shareType) admit(c *Coordinator, g *group, _ *EpochHeartbeat, next *consumers.EpochMember, changed bool) *refusal {
	if changed || g.epochs.topics != c.topics.Version {
		return c.tooManySharePartitions(g.name, c.topics.subscribed(next))
	}
	return nil
}

// wantsAssignment also holds for a member that has missed a response.
func (s shareType) wantsAssignment(h *EpochHeartbeat, m *consumers.EpochMember, owned []fsm.TP) bool {
	return h.MemberEpoch != m.Epoch || s.consumerType.wantsAssignment(h, m, owned)
}

// lookUp returns a group, nil if there is none. It loads share groups that were created in the catalog without a member.
func (c *Coordinator) lookUp(name string) *group {
	if c.groups[name] == nil && !c.closed {
		c.log.Read(func(s *fsm.Group) {
			if stored := s.Catalog.Consumers.Groups[name]; stored != nil && stored.Shared != nil {
				g := c.newGroup(name)
				g.useEpochs(shareType{})
				c.applyUpdate(g, &consumers.UpdateMembers{Epochs: stored.Members.Epochs})
				c.groups[name] = g
			}
		})
	}
	return c.groups[name]
}

// lookUpShareGroups makes sure that c.groups has all share groups.
func (c *Coordinator) lookUpShareGroups() {
	var names []string
	c.log.Read(func(s *fsm.Group) { names = slices.Collect(maps.Keys(s.Catalog.Consumers.ShareGroups())) })
	for _, name := range names {
		c.lookUp(name)
	}
}

// ShareHeartbeat is EpochHeartbeat for a share group.
func (c *Coordinator) ShareHeartbeat(req *kmsg.ShareGroupHeartbeatRequest, from Client, respond func(*kmsg.ShareGroupHeartbeatResponse)) {
	as := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: req.GroupID, MemberID: req.MemberID, MemberEpoch: req.MemberEpoch, RackID: req.RackID,
		SubscribedTopicNames: req.SubscribedTopicNames, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	h := &EpochHeartbeat{ConsumerGroupHeartbeatRequest: as, Client: from, kind: shareType{}, Respond: func(r *kmsg.ConsumerGroupHeartbeatResponse) {
		resp := &kmsg.ShareGroupHeartbeatResponse{ErrorCode: r.ErrorCode, ErrorMessage: r.ErrorMessage, MemberID: r.MemberID,
			MemberEpoch: r.MemberEpoch, HeartbeatIntervalMillis: r.HeartbeatIntervalMillis}
		if r.Assignment != nil {
			resp.Assignment = new(kmsg.ShareGroupHeartbeatResponseAssignment)
			for _, t := range r.Assignment.Topics {
				resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions, kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition(t))
			}
		}
		respond(resp)
	}}
	if req.MemberEpoch == epochJoins && len(req.SubscribedTopicNames) == 0 {
		h.refuse(refused(kerr.InvalidRequest, "SubscribedTopicNames must be set in first request."))
		return
	}
	c.EpochHeartbeat(h)
}

// tooManySharePartitions returns an error if adding these distinct topics would exceed consumers.MaxSharePartitions.
func (c *Coordinator) tooManySharePartitions(name string, topics []uint64) (r *refusal) {
	c.log.Read(func(s *fsm.Group) {
		if !s.Catalog.Consumers.SharePartitionsFit(s.Catalog, name, topics) {
			c.turnedAway.noteShareGroup()
			r = refused(kerr.GroupMaxSizeReached, "Share groups would read more than %d partitions together: delete unused share groups.", consumers.MaxSharePartitions)
		}
	})
	return r
}

// AlterShareOffsets sets or deletes start offsets of a share group without members.
func (c *Coordinator) AlterShareOffsets(a consumers.AlterShareOffsets, done func(code int16, message string)) {
	a.Term = c.term
	name, cmd, topics := string(a.Group), fsm.Control(fsm.KindAlterShareOffsets, a), make(map[uint64]bool)
	for _, at := range a.Starts {
		topics[at.TP.Topic] = true
	}
	c.withGroup(name, func(g *group) {
		r := c.tooManySharePartitions(name, slices.Collect(maps.Keys(topics)))
		switch {
		case !validGroup(name):
			r = refused(kerr.InvalidGroupID, "GroupId can't be empty, or longer than %d bytes.", consumers.MaxGroupID)
		case g != nil && !g.isShare():
			r = refused(kerr.GroupIDNotFound, "Group %s is not a share group.", name)
		case !c.fits(cmd):
			r = refused(kerr.InvalidRequest, "The request has more than raft.max_entry_bytes: name fewer partitions.")
		case c.exceedsGroupLimit(g, name):
			r = refused(kerr.GroupMaxSizeReached, "The cluster has no room for another group: delete unused ones.")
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

// DescribeShare returns a share group. It returns false for any other.
func (c *Coordinator) DescribeShare(name string) (kmsg.ShareGroupDescribeResponseGroup, bool) {
	as, ok := c.describeEpochs(name, shareProtocol)
	d := kmsg.ShareGroupDescribeResponseGroup{GroupID: name, GroupState: as.State, GroupEpoch: as.Epoch, AssignmentEpoch: as.AssignmentEpoch, Assignor: shareAssignor}
	for _, m := range as.Members {
		one := kmsg.ShareGroupDescribeResponseGroupMember{MemberID: m.MemberID, RackID: m.RackID, MemberEpoch: m.MemberEpoch,
			ClientID: m.ClientID, ClientHost: m.ClientHost, SubscribedTopicNames: m.SubscribedTopics}
		for _, t := range m.Assignment.TopicPartitions {
			one.Assignment.TopicPartitions = append(one.Assignment.TopicPartitions, kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition(t))
		}
		d.Members = append(d.Members, one)
	}
	return d, ok
}
