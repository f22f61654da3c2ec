package groupapi

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// maxRebalanceWait bounds how long a request may wait for other members.
const maxRebalanceWait = 30 * time.Minute

// passOn has this node's broker answer a member. The wait for other members ends when the
// consumer group moves to another node, also if it moves back: the broker has then
// forgotten its members. joined, if not nil, is told the answer.
func passOn[T kmsg.Response](r *client.Request, req kmsg.Request, group string, wait time.Duration, refuse func(code int16) kmsg.Response, joined func(T)) (kmsg.Response, error) {
	v := r.Cluster.View()
	code := memberCode(v, group)
	if r.Key == int16(kmsg.JoinGroup) {
		code = coordinatorCode(v, group)
	}
	if code != 0 {
		return refuse(code), nil
	}
	answer := client.Begin[T](r, req, wait, movedSince(v, group))
	r.Go(r.API, func() {
		resp, err := answer()
		if err != nil {
			r.Reply(refuse(brokerFailed(r, group, err)))
			return
		}
		if joined != nil {
			joined(resp)
		}
		r.Reply(resp)
	})
	return nil, nil
}

// movedSince reports whether a consumer group belongs to another node than in v, or did
// in between.
func movedSince(v *proxy.View, group string) func(*proxy.View) bool {
	epoch := v.CoordinatorEpoch(group)
	return func(now *proxy.View) bool { return now.CoordinatorEpoch(group) != epoch }
}

func (a *API) mixedJoinGroup(r *client.Request, req *kmsg.JoinGroupRequest) (kmsg.Response, error) {
	millis := req.SessionTimeoutMillis
	if r.Version >= 1 {
		millis = max(millis, req.RebalanceTimeoutMillis)
	}
	wait := min(time.Duration(max(millis, 0))*time.Millisecond, maxRebalanceWait)
	refuse := func(code int16) kmsg.Response { return joinRefused(r, req, code) }
	v := r.Cluster.View()
	t := a.takeover(r.Cluster, v, req.Group)
	if t == nil {
		return passOn[*kmsg.JoinGroupResponse](r, req, req.Group, wait, refuse, nil)
	}
	if t.asksToJoin(req.MemberID) {
		req.MemberID = "" // which the broker does not know
	}
	if r.Version >= 4 && req.InstanceID == nil && req.MemberID == "" { // it gets a member id, and joins with that
		return passOn(r, req, req.Group, wait, refuse, t.joined)
	}
	r.Go(r.API, func() {
		if !t.awaitMembers(r, a.JoinWait, movedSince(v, req.Group)) {
			r.Reply(refuse(kerr.NotCoordinator.Code))
			return
		}
		if resp, _ := passOn(r, req, req.Group, wait, refuse, t.joined); resp != nil {
			r.Reply(resp)
		}
	})
	return nil, nil
}

func (a *API) mixedSyncGroup(r *client.Request, req *kmsg.SyncGroupRequest) (kmsg.Response, error) {
	if a.takeover(r.Cluster, r.Cluster.View(), req.Group).asksToJoin(req.MemberID) {
		return client.AnswerCode(req, kerr.RebalanceInProgress.Code), nil
	}
	return passOn[*kmsg.SyncGroupResponse](r, req, req.Group, maxRebalanceWait, codeOf(req), nil)
}

func (a *API) mixedHeartbeat(r *client.Request, req *kmsg.HeartbeatRequest) (kmsg.Response, error) {
	if a.takeover(r.Cluster, r.Cluster.View(), req.Group).asksToJoin(req.MemberID) {
		return client.AnswerCode(req, kerr.RebalanceInProgress.Code), nil
	}
	return passOn[*kmsg.HeartbeatResponse](r, req, req.Group, 0, codeOf(req), nil)
}

func mixedLeaveGroup(r *client.Request, req *kmsg.LeaveGroupRequest) (kmsg.Response, error) {
	return passOn[*kmsg.LeaveGroupResponse](r, req, req.Group, 0, codeOf(req), nil)
}

func codeOf(req kmsg.Request) func(int16) kmsg.Response {
	return func(code int16) kmsg.Response { return client.AnswerCode(req, code) }
}

// mixedOffsetCommit has the broker judge the member and its generation, and then commits
// to the catalog under the epoch from before.
func (a *API) mixedOffsetCommit(r *client.Request, req *kmsg.OffsetCommitRequest) (kmsg.Response, error) {
	v := r.Cluster.View()
	if code := coordinatorCode(v, req.Group); code != 0 {
		return client.AnswerCode(req, code), nil
	}
	for _, t := range req.Topics {
		for i := range t.Partitions {
			t.Partitions[i].LeaderEpoch = -1
		}
	}
	t := a.takeover(r.Cluster, v, req.Group)
	if !t.asksToJoin(req.MemberID) {
		t = nil
	}
	// Before it had read its catalog, this node may have offered a version that the broker lacks.
	req.SetVersion(r.BrokerVersion(r.Key, r.Version))
	got, err := client.Ask[*kmsg.OffsetCommitResponse](r, req)
	if err != nil {
		return client.AnswerCode(req, brokerFailed(r, req.Group, err)), nil
	}
	codes := make(map[partition]int16)
	for _, t := range got.Topics {
		for _, p := range t.Partitions {
			codes[partition{t.Topic, p.Partition}] = p.ErrorCode
		}
	}
	if t != nil {
		if resp := t.commit(r, v, req, codes); resp != nil {
			return resp, nil
		}
	}
	resp := committing(req, judged(codes))
	offsets, each := toCommit(v, req, resp)
	if len(offsets) == 0 {
		return resp, nil
	}
	r.Cluster.CommitOffsets(commitOf(r, v, req, offsets), func(codes []int16) {
		for i, code := range codes {
			*each[i] = code
		}
		r.Reply(resp)
	})
	return nil, nil
}

// judged returns the broker's verdict on a partition. A member that the broker has never
// met is told UNKNOWN_MEMBER_ID, and joins. Kafka's GROUP_ID_NOT_FOUND would end it.
func judged(codes map[partition]int16) func(string, int32) int16 {
	return func(topic string, number int32) int16 {
		switch code, answered := codes[partition{topic, number}]; {
		case !answered:
			return kerr.CoordinatorNotAvailable.Code
		case code == kerr.GroupIDNotFound.Code:
			return kerr.UnknownMemberID.Code
		default:
			return code
		}
	}
}

func commitOf(r *client.Request, v *proxy.View, req *kmsg.OffsetCommitRequest, offsets []proxy.OffsetToCommit) proxy.OffsetCommit {
	return proxy.OffsetCommit{Group: req.Group, Epoch: v.CoordinatorEpoch(req.Group), Offsets: offsets,
		Member: req.Generation >= 0 || req.MemberID != "", RetentionMs: retention(r, req)}
}
