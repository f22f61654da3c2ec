package streams

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm/consumers"
	"lockstep/kafkawire"
)

// Heartbeat is a StreamsGroupHeartbeat that has passed the checks that need no group state.
type Heartbeat struct {
	*kmsg.StreamsGroupHeartbeatRequest
	MemberTopology *Topology // nil unless the member is joining
}

// ParseHeartbeat validates the streams-specific fields. It refuses what Kafka 4.4 refuses, with the same messages.
func ParseHeartbeat(req *kmsg.StreamsGroupHeartbeatRequest) (*Heartbeat, *Refusal) {
	if problem := cmp.Or(unsupportedReason(req), malformedReason(req)); problem != "" {
		return nil, refusalf(kerr.InvalidRequest, "%s", problem)
	}
	if req.Topology == nil {
		return &Heartbeat{req, nil}, nil
	}
	for _, s := range req.Topology.Subtopologies {
		for _, t := range s.StateChangelogTopics {
			if t.NumPartitions != 0 {
				return nil, invalidTopology("Changelog topic %s must have an undefined partition count, but it is set to %d.",
					t.Topic, t.NumPartitions)
			}
		}
	}
	t, refusal := newTopology(req.Topology)
	return &Heartbeat{req, t}, refusal
}

func unsupportedReason(req *kmsg.StreamsGroupHeartbeatRequest) string {
	hasRegex := func(s subtopology) bool { return len(s.SourceTopicRegex) > 0 }
	if req.Topology != nil && slices.ContainsFunc(req.Topology.Subtopologies, hasRegex) {
		return "Regular expressions for source topics are not supported yet."
	}
	return ""
}

func malformedReason(req *kmsg.StreamsGroupHeartbeatRequest) string {
	joins := req.MemberEpoch == 0
	present := 0
	for i, tasks := range [][]kmsg.TaskIDs{req.ActiveTasks, req.StandbyTasks, req.WarmupTasks} {
		if joins && (tasks == nil || len(tasks) > 0) {
			return [...]string{"Active", "Standby", "Warmup"}[i] + "Tasks must be empty when (re-)joining."
		}
		if tasks != nil {
			present++
		}
	}
	switch {
	case joins && req.Topology == nil:
		return "Topology must be non-null when (re-)joining."
	case present != 0 && present != 3:
		return "If one task-type is non-null, all must be non-null."
	case !joins && req.Topology != nil:
		return "Topology can only be provided when (re-)joining."
	}
	return ""
}

// ValidateHeartbeat validates a heartbeat against the group's topology and tasks.
func (p *Plan) ValidateHeartbeat(h *Heartbeat) *Refusal {
	switch {
	case h.MemberTopology != nil && h.MemberTopology.Epoch >= p.Epoch && !bytes.Equal(h.MemberTopology.Encoded, p.Encoded):
		return refusalf(kerr.InvalidRequest, "Topology updates are not supported yet.")
	case p.Ready():
		return p.checkOwned(h.StreamsGroupHeartbeatRequest)
	}
	return p.TopologyError
}

// ApplyTo returns a copy of before with this heartbeat's fields applied, or before itself if nothing changed. before may be nil.
func (h *Heartbeat) ApplyTo(before *consumers.StreamsMember) *consumers.StreamsMember {
	var m consumers.StreamsMember
	if before != nil {
		m = *before
	}
	if h.MemberTopology != nil {
		m.TopologyEpoch = h.MemberTopology.Epoch
		m.Endpoint = consumers.Endpoint{} // a static member may rejoin without an endpoint
	}
	if h.ProcessID != nil {
		m.Process = *h.ProcessID
	}
	if e := h.UserEndpoint; e != nil {
		m.Endpoint = consumers.Endpoint{Host: e.Host, Port: e.Port}
	}
	if h.ClientTags != nil {
		m.Tags = nil
		for _, tag := range h.ClientTags {
			m.Tags = append(m.Tags, consumers.Tag{Key: tag.Key, Value: tag.Value})
		}
	}
	if Interchangeable(before, &m) && m.Endpoint == before.Endpoint {
		return before
	}
	return &m
}

// Interchangeable reports whether a member may change from a to b without a new assignment. Both may be nil.
func Interchangeable(a, b *consumers.StreamsMember) bool {
	if a == b || a == nil || b == nil {
		return a == b
	}
	return a.TopologyEpoch == b.TopologyEpoch && a.Process == b.Process && slices.Equal(a.Tags, b.Tags)
}

// ResponseInput is the coordinator's input to a heartbeat response.
type ResponseInput struct {
	Member           *consumers.ModernMember
	WithTasks        bool   // include the member's tasks
	DelayReason      string // the config that delays the assignment, if any
	ShutdownMemberID string // the member that requested a shutdown, if any
	Endpoints        *Endpoints
}

// Response returns the response to a heartbeat. The caller sets its heartbeat interval.
func (p *Plan) Response(h *Heartbeat, in ResponseInput) *kmsg.StreamsGroupHeartbeatResponse {
	m := in.Member
	resp := &kmsg.StreamsGroupHeartbeatResponse{MemberID: m.ID, MemberEpoch: m.Epoch, EndpointInformationEpoch: in.Endpoints.epoch,
		Status: []status{}}
	if in.WithTasks {
		a := p.toAssignment(m.Assigned)
		resp.ActiveTasks = a.ActiveTasks
		resp.StandbyTasks = a.StandbyTasks
		resp.WarmupTasks = a.WarmupTasks
	}
	if h.EndpointInformationEpoch != in.Endpoints.epoch {
		resp.PartitionsByUserEndpoint = in.Endpoints.all
	}
	addStatus := func(code int8, format string, args ...any) {
		resp.Status = append(resp.Status, status{StatusCode: code, StatusDetail: *kafkawire.Message(fmt.Sprintf(format, args...))})
	}
	if m.Streams.TopologyEpoch < p.Epoch {
		addStatus(kafkawire.StaleTopology, "The member's topology epoch %d is behind the group's topology epoch %d.",
			m.Streams.TopologyEpoch, p.Epoch)
	}
	if in.DelayReason != "" {
		addStatus(kafkawire.AssignmentDelayed, "Assignment delayed due to the configured %s.", in.DelayReason)
	}
	if p.notReadyStatus != nil {
		addStatus(p.notReadyStatus.StatusCode, "%s", p.notReadyStatus.StatusDetail)
	}
	if in.ShutdownMemberID != "" {
		addStatus(kafkawire.ShutdownApplication, "Streams group member %s encountered a fatal error and requested "+
			"a shutdown for the entire application.", in.ShutdownMemberID)
	}
	return resp
}
