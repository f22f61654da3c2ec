//go:build e2e

package protocol

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

func init() {
	maps.Copy(scripts, map[int16]func(*recorder){
		int16(kmsg.StreamsGroupHeartbeat): streamsHeartbeatScript,
		int16(kmsg.StreamsGroupDescribe):  streamsDescribeScript,
	})
}

type subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology

// streamer is the member of a streams group. The names of its internal topics begin with that of the group.
type streamer struct {
	sharer
	parts    []subtopology
	endpoint *kmsg.StreamsGroupHeartbeatRequestUserEndpoint
	told     *kmsg.StreamsGroupHeartbeatResponse
}

// streamsTopologies have the source topics streams-2, streams-other-2 and streams-5, with so many partitions.
var streamsTopologies = map[string]func(m *streamer){
	"a join": func(m *streamer) { m.queried().part("0", "streams-2 streams-other-2", "", "left right", true) },
	"a repartition": func(m *streamer) {
		m.queried().part("0", "streams-5", "moved", "", false).part("1", "moved", "", "counts", false)
	},
	"a join with a repartition": func(m *streamer) {
		m.queried().part("0", "streams-5", "moved", "", false).part("1", "streams-2 moved", "", "joined", true)
	},
	"a fixed repartition": func(m *streamer) {
		m.part("0", "streams-5", "fixed free", "", false).part("1", "fixed free", "", "joined", true).parts[1].RepartitionSourceTopics[0].NumPartitions = 3
	},
	"writers before and after their sources": func(m *streamer) {
		m.part("1", "streams-2 a", "b", "", false).part("10", "streams-2 a", "c", "", false).part("11", "streams-2 a", "d", "", false).
			part("2", "streams-5", "a", "", false).part("3", "b c d", "", "", false)
	},
	"a pattern":              func(m *streamer) { m.part("0", "", "", "", false).parts[0].SourceTopicRegex = []string{"streams-.*"} },
	"a missing source topic": func(m *streamer) { m.part("0", "streams-2 streams-none", "", "counts", false) },
	"not co-partitioned":     func(m *streamer) { m.part("0", "streams-2 streams-5", "", "joined", true) },
	"a loop":                 func(m *streamer) { m.part("0", "a", "b", "", false).part("1", "b", "a", "", false) },
	"an internal topic": func(m *streamer) {
		m.part("0", "streams-2", "", "", false).parts[0].SourceTopics[0] = "__consumer_offsets"
	},
	"an invalid name": func(m *streamer) { m.part("0", "streams-?", "", "", false) },
	"a changelog of fixed size": func(m *streamer) {
		m.part("0", "streams-2", "", "a", false).parts[0].StateChangelogTopics[0].NumPartitions = 2
	},
	"a changelog of other size": func(m *streamer) {
		m.part("0", "streams-2", "", "a", false).parts[0].StateChangelogTopics[0].Topic = "streams-5"
	},
}

// queried gives the member an endpoint for interactive queries.
func (m *streamer) queried() *streamer {
	m.endpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "host", Port: 80}
	return m
}

// part adds a subtopology with the configs that Kafka Streams gives its internal topics.
func (m *streamer) part(id, sources, sinks, changelogs string, joined bool) *streamer {
	s, g := subtopology{SubtopologyID: id}, kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{}
	internal := func(name, policy string) kmsg.TopicInfo {
		return kmsg.TopicInfo{Topic: m.group + "-" + name, Configs: []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: policy},
			{Key: "message.timestamp.type", Value: "CreateTime"}, {Key: "retention.ms", Value: "-1"}, {Key: "segment.bytes", Value: "52428800"}}}
	}
	for name := range strings.FieldsSeq(sources) {
		if strings.HasPrefix(name, "streams-") {
			g.SourceTopics, s.SourceTopics = append(g.SourceTopics, int16(len(s.SourceTopics))), append(s.SourceTopics, name)
			continue
		}
		g.RepartitionSourceTopics = append(g.RepartitionSourceTopics, int16(len(s.RepartitionSourceTopics)))
		s.RepartitionSourceTopics = append(s.RepartitionSourceTopics, internal(name, "delete"))
	}
	for name := range strings.FieldsSeq(sinks) {
		s.RepartitionSinkTopics = append(s.RepartitionSinkTopics, m.group+"-"+name)
	}
	for name := range strings.FieldsSeq(changelogs) {
		s.StateChangelogTopics = append(s.StateChangelogTopics, internal(name, "compact"))
	}
	if joined {
		s.CopartitionGroups = append(s.CopartitionGroups, g)
	}
	m.parts = append(m.parts, s)
	return m
}

func streamsJoin(group, member string, parts ...subtopology) *kmsg.StreamsGroupHeartbeatRequest {
	return &kmsg.StreamsGroupHeartbeatRequest{Group: group, MemberID: member, RebalanceTimeoutMillis: 300_000, EndpointInformationEpoch: -1, ProcessID: &member,
		Topology:    &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: parts},
		ActiveTasks: []kmsg.TaskIDs{}, StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{}}
}

func (m *streamer) join(member string) *kmsg.StreamsGroupHeartbeatRequest {
	req := streamsJoin(m.group, member, m.parts...)
	req.UserEndpoint = m.endpoint
	return req
}

func (m *streamer) beat() *kmsg.StreamsGroupHeartbeatRequest {
	return &kmsg.StreamsGroupHeartbeatRequest{Group: m.group, MemberID: "member", MemberEpoch: m.told.MemberEpoch, RebalanceTimeoutMillis: -1, EndpointInformationEpoch: -1}
}

// settled joins, and returns when no internal topic is missing.
func (m *streamer) settled() *streamer {
	req := m.join("member")
	m.err = errors.Join(m.err, harness.WaitUntil(m.ctx, 100*time.Millisecond, func(context.Context) error {
		if m.told, _ = m.ask(req).(*kmsg.StreamsGroupHeartbeatResponse); m.told == nil {
			m.told = new(kmsg.StreamsGroupHeartbeatResponse)
		}
		if req = m.beat(); slices.ContainsFunc(m.told.Status, func(s kmsg.StreamsGroupHeartbeatResponseStatus) bool { return s.StatusCode == 3 }) {
			return fmt.Errorf("%+v", m.told.Status)
		}
		return nil
	}))
	return m
}

// asStreamer compares what last returns. The group has no delays.
func (r *recorder) asStreamer(name string, topology func(*streamer), last func(m *streamer) kmsg.Response) {
	group := r.of(fmt.Sprint(len(r.list)))
	r.add(name, nil).talk = func(ctx context.Context, s *harness.Side) (diffOutcome, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		m := &streamer{ctx: ctx, conn: harness.KeptConn{Addr: s.Addr}, group: group}
		defer m.conn.Close()
		m.ask(&kmsg.CreateTopicsRequest{Version: 5, TimeoutMillis: 20_000,
			Topics: []kmsg.CreateTopicsRequestTopic{harness.NewTopic("streams-2", 2), harness.NewTopic("streams-other-2", 2), harness.NewTopic("streams-5", 5)}})
		// After the topics, so that Kafka's coordinator knows of them once the configs are in force.
		m.err = errors.Join(m.err, shares.Configure(ctx, s.Addr, group, "streams.initial.rebalance.delay.ms", "0", "streams.assignment.interval.ms", "0"))
		m.err = errors.Join(m.err, harness.WaitUntil(ctx, 20*time.Millisecond, func(ctx context.Context) error {
			if interval, err := shares.Config(ctx, s.Addr, group, "streams.assignment.interval.ms"); interval != "0" {
				return errors.Join(err, errors.New("the configs are not in force"))
			}
			_, err := m.partitions("streams-5")
			return err
		}))
		topology(m)
		resp := last(m)
		if beat, ok := resp.(*kmsg.StreamsGroupHeartbeatResponse); ok {
			plain(beat)
		}
		return diffOutcome{"answered", resp, m.held}, m.err
	}
}

func (m *streamer) partitions(topics ...string) (*kmsg.MetadataResponse, error) {
	req := &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{}}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, _ := m.ask(req).(*kmsg.MetadataResponse)
	if resp == nil {
		return nil, m.err
	}
	for _, t := range resp.Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// plain takes out what depends on timing or on the order of Kafka's hash maps, and has the words of an error compared.
func plain(r *kmsg.StreamsGroupHeartbeatResponse) {
	r.MemberEpoch, r.EndpointInformationEpoch = min(r.MemberEpoch, 1), 0
	slices.SortFunc(r.ActiveTasks, func(a, b kmsg.TaskIDs) int { return strings.Compare(a.SubtopologyID, b.SubtopologyID) })
	for i := range r.Status {
		words := strings.Fields(strings.ReplaceAll(r.Status[i].StatusDetail, ",", ""))
		r.Status[i].StatusDetail = strings.Join(slices.Sorted(slices.Values(words)), " ")
	}
	for i := range r.PartitionsByUserEndpoint {
		at := &r.PartitionsByUserEndpoint[i]
		for _, of := range at.ActivePartitions {
			slices.Sort(of.Partitions)
		}
	}
	if r.ErrorCode == kerr.InvalidRequest.Code || r.ErrorCode == kerr.StreamsInvalidTopology.Code {
		r.MemberID = *r.ErrorMessage
	}
}

// internalTopics returns the partitions and the own configs of those that exist.
func (m *streamer) internalTopics() kmsg.Response {
	all := new(kmsg.DescribeConfigsResponse)
	for _, s := range m.parts {
		for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			described, err := m.partitions(t.Topic)
			resp, _ := m.ask(&kmsg.DescribeConfigsRequest{Version: 1,
				Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.Topic}}}).(*kmsg.DescribeConfigsResponse)
			if err != nil || resp == nil {
				continue
			}
			one := kmsg.DescribeConfigsResponseResource{ResourceName: fmt.Sprint(t.Topic, " with ", len(described.Topics[0].Partitions), " partitions")}
			for _, c := range resp.Resources[0].Configs {
				if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
					one.Configs = append(one.Configs, kmsg.DescribeConfigsResponseResourceConfig{Name: c.Name, Value: c.Value})
				}
			}
			all.Resources = append(all.Resources, one)
		}
	}
	return all
}

func streamsHeartbeatScript(r *recorder) {
	for _, name := range slices.Sorted(maps.Keys(streamsTopologies)) {
		r.asStreamer(name+": tasks", streamsTopologies[name], func(m *streamer) kmsg.Response { return m.settled().told })
		r.asStreamer(name+": internal topics", streamsTopologies[name], func(m *streamer) kmsg.Response { return m.settled().internalTopics() })
	}
	join := streamsTopologies["a join"]
	r.asStreamer("internal topics are missing", join, func(m *streamer) kmsg.Response { return m.ask(m.join("member")) })
	r.asStreamer("an endpoint before its topics", streamsTopologies["a missing source topic"], func(m *streamer) kmsg.Response {
		return m.ask(m.queried().join("member"))
	})
	r.asStreamer("a stopped classic group", join, func(m *streamer) kmsg.Response {
		m.ask(&kmsg.OffsetCommitRequest{Version: 8, Group: m.group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: "streams-2", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 7}}}}})
		if m.settled().told.ErrorCode != 0 {
			return m.told
		}
		return m.ask(&kmsg.OffsetFetchRequest{Version: 4, Group: m.group})
	})
	for name, edit := range map[string]func(m *streamer, req *kmsg.StreamsGroupHeartbeatRequest){
		"a changed topology": func(m *streamer, req *kmsg.StreamsGroupHeartbeatRequest) {
			*req = *m.part("1", "streams-5", "", "", false).join("other")
		},
		"a later topology": func(m *streamer, req *kmsg.StreamsGroupHeartbeatRequest) {
			*req = *m.join("other")
			req.Topology.Epoch = 1
		},
		"a shutdown":        func(_ *streamer, req *kmsg.StreamsGroupHeartbeatRequest) { req.ShutdownApplication = true },
		"leaving":           func(_ *streamer, req *kmsg.StreamsGroupHeartbeatRequest) { req.MemberEpoch = -1 },
		"a later epoch":     func(_ *streamer, req *kmsg.StreamsGroupHeartbeatRequest) { req.MemberEpoch = 99 },
		"an unknown member": func(_ *streamer, req *kmsg.StreamsGroupHeartbeatRequest) { req.MemberID = "other" },
		"an unknown group":  func(_ *streamer, req *kmsg.StreamsGroupHeartbeatRequest) { req.Group = "unknown" },
		"a static member":   func(_ *streamer, req *kmsg.StreamsGroupHeartbeatRequest) { req.InstanceID = new("static") },
		"an unknown task": func(_ *streamer, req *kmsg.StreamsGroupHeartbeatRequest) {
			req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: []int32{2}}}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
		},
	} {
		r.asStreamer(name, join, func(m *streamer) kmsg.Response {
			req := m.settled().beat()
			edit(m, req)
			return m.ask(req)
		})
	}
}

func streamsDescribeScript(r *recorder) {
	r.add("an unknown group and a consumer group", &kmsg.StreamsGroupDescribeRequest{Groups: []string{"unknown", "first"}, IncludeAuthorizedOperations: true})
	for _, name := range []string{"a join with a repartition", "not co-partitioned"} {
		r.asStreamer(name, streamsTopologies[name], func(m *streamer) kmsg.Response {
			resp, _ := m.settled().ask(&kmsg.StreamsGroupDescribeRequest{Groups: []string{m.group}, IncludeAuthorizedOperations: true}).(*kmsg.StreamsGroupDescribeResponse)
			for i := 0; resp != nil && i < len(resp.Groups[0].Members); i++ { // the epochs depend on when the topics appeared
				g := &resp.Groups[0]
				g.Epoch, g.AssignmentEpoch, g.Members[i].MemberEpoch = g.Epoch-g.AssignmentEpoch, 0, g.Members[i].MemberEpoch-g.AssignmentEpoch
			}
			return resp
		})
	}
}
