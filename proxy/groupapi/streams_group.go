package groupapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// CreateTopics creates topics as a client's own request would. It returns what is wrong with each.
type CreateTopics func(ctx context.Context, r *client.Request, topics []kmsg.CreateTopicsRequestTopic) []kmsg.CreateTopicsResponseTopic

// createTimeout is how long a heartbeat waits for internal topics. The next one creates the rest.
const createTimeout = 5 * time.Second

// StreamsGroupHeartbeat 0: members of streams groups (KIP-1071) join, leave and get tasks by it. Deviation from Kafka:
// internal topics are created before the response, so it has their errors at once.
func (a *API) streamsGroupHeartbeat(r *client.Request, req *kmsg.StreamsGroupHeartbeatRequest) (kmsg.Response, error) {
	c, code := coordinatorFor(r, rights.Read, req.Group)
	p := proxy.ReadError(code, nil)
	if p == nil && req.Topology != nil {
		p = checkTopology(r, req.Topology)
	}
	resp := &kmsg.StreamsGroupHeartbeatResponse{Status: []kmsg.StreamsGroupHeartbeatResponseStatus{}}
	resp.ErrorCode, resp.ErrorMessage = p.Wire()
	if p != nil {
		return resp, nil
	}
	resp, missing := c.StreamsHeartbeat(req, sender(r))
	if resp.ErrorMessage != nil {
		resp.ErrorMessage = kafkawire.Message(*resp.ErrorMessage)
	}
	for i := range resp.Status {
		if s := &resp.Status[i]; s.StatusCode == kafkawire.MissingInternalTopics {
			s.StatusDetail = *kafkawire.Message(s.StatusDetail + a.createInternal(r, missing))
		}
	}
	return resp, nil
}

// checkTopology rejects internal, invalid or unauthorized topics. It makes the member retry while a topic may
// still await adoption.
func checkTopology(r *client.Request, t *kmsg.StreamsGroupHeartbeatRequestTopology) *proxy.KafkaError {
	var topics []string
	for _, s := range t.Subtopologies {
		topics = appendTopics(topics, s.SourceTopics, s.RepartitionSinkTopics, s.RepartitionSourceTopics, s.StateChangelogTopics)
	}
	topics = client.Distinct(topics)
	var internal, invalid []string
	for _, name := range topics {
		if kafkawire.IsInternalTopic(name) {
			internal = append(internal, name)
		} else if kafkawire.TopicNameProblem(name) != "" {
			invalid = append(invalid, name)
		}
	}
	switch {
	case internal != nil:
		return proxy.Errorf(kerr.StreamsInvalidTopology, "Use of Kafka internal topics %s in a Kafka Streams topology is prohibited.", strings.Join(internal, ","))
	case invalid != nil:
		return proxy.Errorf(kerr.StreamsInvalidTopology, "Topic names %s are not valid topic names.", strings.Join(invalid, ","))
	}
	code := describeTopicsCode(r, topics)
	if code == 0 && slices.ContainsFunc(topics, r.Cluster.View().MayLack) { // an application stops if it is told that one is missing
		code = kerr.CoordinatorLoadInProgress.Code
	}
	return proxy.ReadError(code, nil)
}

func appendTopics(all, sources, sinks []string, repartitions, changelogs []kmsg.TopicInfo) []string {
	all = append(append(all, sources...), sinks...)
	for _, t := range slices.Concat(repartitions, changelogs) {
		all = append(all, t.Topic)
	}
	return all
}

// createInternal returns the failures, as text for the heartbeat's status. As in Kafka, a client that may not create
// all of the topics creates none.
func (a *API) createInternal(r *client.Request, missing []kmsg.CreateTopicsRequestTopic) string {
	ctx, cancel := context.WithTimeout(r.Context, createTimeout)
	defer cancel()
	names := client.TopicNames(&kmsg.CreateTopicsRequest{Topics: missing})
	allowed := r.May().CreateTopics(ctx, names, r.BrokerTimeout)
	if denied := slices.DeleteFunc(names, func(name string) bool { return !rights.IsRefusal(allowed.Of(name).Code(kerr.RequestTimedOut)) }); len(denied) > 0 {
		return "; Unauthorized to CREATE on topics " + strings.Join(denied, ", ") + "."
	}
	var failed []string
	for _, t := range a.createTopics(ctx, r, slices.Clone(missing)) {
		if p := proxy.ReadError(t.ErrorCode, t.ErrorMessage); p != nil && r.Cluster.View().Topics.Named(t.Topic) == nil { // else another member was faster
			failed = append(failed, fmt.Sprintf("%s (%s)", t.Topic, p.Message))
		}
	}
	const shown = 3
	switch {
	case len(failed) > shown:
		return fmt.Sprintf("; Creation failed: %s and %d more.", strings.Join(failed[:shown], ", "), len(failed)-shown)
	case len(failed) > 0:
		return "; Creation failed: " + strings.Join(failed, ", ") + "."
	}
	return ""
}

// StreamsGroupDescribe 0.
func streamsGroupDescribe(r *client.Request, req *kmsg.StreamsGroupDescribeRequest) (kmsg.Response, error) {
	names := client.Distinct(req.Groups)
	c, code := coordinatorHere(r)
	allowed := groupPermissions(r, code, rights.Describe, names)
	operations := groupOperations(r, req.IncludeAuthorizedOperations && code == 0, names)
	resp := kmsg.NewPtrStreamsGroupDescribeResponse()
	for _, name := range names {
		g, p := describeStreams(r, c, name, allowed(name))
		g.AuthorizedOperations = operations(name)
		if p != nil {
			g = kmsg.StreamsGroupDescribeResponseGroup{Group: name, AuthorizedOperations: rights.NoOperations}
			g.ErrorCode, g.ErrorMessage = p.Wire()
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

// describeStreams describes a streams group, unless there is an error code for it.
func describeStreams(r *client.Request, c proxy.Coordinator, name string, code int16) (g kmsg.StreamsGroupDescribeResponseGroup, p *proxy.KafkaError) {
	if code != 0 || name == "" {
		return g, proxy.ReadError(cmp.Or(code, kerr.InvalidGroupID.Code), nil)
	}
	g, known := c.DescribeStreams(name)
	if !known {
		return g, proxy.Errorf(kerr.GroupIDNotFound, "Group %s is not a streams group.", name)
	}
	var topics []string
	for _, s := range g.Topology.Subtopologies {
		topics = appendTopics(topics, s.SourceTopics, s.RepartitionSinkTopics, s.RepartitionSourceTopics, s.StateChangelogTopics)
	}
	return g, proxy.ReadError(describeTopicsCode(r, topics), nil)
}
