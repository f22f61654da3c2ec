//go:build e2e

package harness

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// RawConn is a connection on which requests are sent one after the other.
type RawConn struct {
	net.Conn
	T *testing.T
}

// Send writes a request; what it returns waits for the response.
func (r *RawConn) Send(t *testing.T, req kmsg.Request) func() kmsg.Response {
	t.Helper()
	if err := r.SetDeadline(time.Now().Add(90 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("e2e")).AppendRequest(nil, req, 7)); err != nil {
		t.Fatal(err)
	}
	return func() kmsg.Response {
		t.Helper()
		resp, err := r.Receive(req)
		if err != nil {
			t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
		}
		return resp
	}
}

func (r *RawConn) Receive(req kmsg.Request) (kmsg.Response, error) {
	body, err := ReadResponse(r)
	if err != nil {
		return nil, err
	}
	body = body[4:]
	resp := req.ResponseKind()
	if resp.IsFlexible() {
		b := kbin.Reader{Src: body}
		kmsg.SkipTags(&b)
		body = b.Src
	}
	return resp, resp.ReadFrom(body)
}

// GroupMember is the only member of a group, on a connection of its own.
type GroupMember struct {
	*RawConn
	Group, ID  string
	Instance   string // a static member's name, empty for a dynamic one
	Topic      string // of which the member has partition 0, empty for none
	Generation int32
	Assignment []byte
}

// static adds the member's name to a request, of that version, if it has one.
func (m *GroupMember) static(req kmsg.Request, version int16, name **string) {
	if m.Instance != "" {
		req.SetVersion(version)
		*name = &m.Instance
	}
}

func (m *GroupMember) Join(t *testing.T) error {
	join := kmsg.NewPtrJoinGroupRequest()
	join.SetVersion(3)
	m.static(join, 5, &join.InstanceID)
	join.Group, join.ProtocolType = m.Group, "consumer"
	join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 1_200_000, 10_000
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name = "range"
	if m.Topic != "" {
		p.Metadata = (&kmsg.ConsumerMemberMetadata{Topics: []string{m.Topic}}).AppendTo(nil)
	}
	join.Protocols = append(join.Protocols, p)
	joined := m.Send(t, join)().(*kmsg.JoinGroupResponse)
	if err := kerr.ErrorForCode(joined.ErrorCode); err != nil {
		return err
	}
	m.ID, m.Generation = joined.MemberID, joined.Generation
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.SetVersion(2)
	m.static(sync, 3, &sync.InstanceID)
	sync.Group, sync.Generation, sync.MemberID = m.Group, m.Generation, m.ID
	a := kmsg.NewSyncGroupRequestGroupAssignment()
	a.MemberID, a.MemberAssignment = m.ID, m.assign()
	sync.GroupAssignment = append(sync.GroupAssignment, a)
	synced := m.Send(t, sync)().(*kmsg.SyncGroupResponse)
	m.Assignment = synced.MemberAssignment
	return kerr.ErrorForCode(synced.ErrorCode)
}

// assign is the member's own assignment, with the generation in it.
func (m *GroupMember) assign() []byte {
	a := kmsg.ConsumerMemberAssignment{UserData: fmt.Append(nil, m.Generation)}
	if m.Topic != "" {
		a.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: m.Topic, Partitions: []int32{0}}}
	}
	return a.AppendTo(nil)
}

// Heartbeat returns the response's code.
func (m *GroupMember) Heartbeat(t *testing.T) int16 {
	t.Helper()
	req := kmsg.NewPtrHeartbeatRequest()
	req.SetVersion(2)
	m.static(req, 3, &req.InstanceID)
	req.Group, req.Generation, req.MemberID = m.Group, m.Generation, m.ID
	return m.Send(t, req)().(*kmsg.HeartbeatResponse).ErrorCode
}

func (m *GroupMember) CommitRequest(topic string, offset int64) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.SetVersion(5)
	m.static(req, 7, &req.InstanceID)
	req.Group, req.Generation, req.MemberID = m.Group, m.Generation, m.ID
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic = topic
	p := kmsg.NewOffsetCommitRequestTopicPartition()
	p.Offset = offset
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

// Commit returns the response's code.
func (m *GroupMember) Commit(t *testing.T, topic string, offset int64) int16 {
	t.Helper()
	return m.Send(t, m.CommitRequest(topic, offset))().(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
}

// CoordinatorAt asks one address who coordinates a group.
func CoordinatorAt(ctx context.Context, addr, group string) (int, error) {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.SetVersion(2)
	req.CoordinatorKey = group
	resp, err := RawCall[*kmsg.FindCoordinatorResponse](ctx, addr, req)
	if err != nil {
		return 0, err
	}
	return int(resp.NodeID), kerr.ErrorForCode(resp.ErrorCode)
}

// CommittedOffsets reads a group's offsets at an address.
func CommittedOffsets(ctx context.Context, addr, group, topic string, partitions int32) (map[int32]int64, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.SetVersion(5)
	req.Group = group
	t := kmsg.NewOffsetFetchRequestTopic()
	t.Topic = topic
	for p := range partitions {
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	resp, err := RawCall[*kmsg.OffsetFetchResponse](ctx, addr, req)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	out := make(map[int32]int64)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, err
			}
			out[p.Partition] = p.Offset
		}
	}
	return out, nil
}
