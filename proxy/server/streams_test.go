package server

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

func TestStreamsMemberWaitsForAdoptionAndGetsItsTopics(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 3, nil)
	f.cluster.coordinated()
	none := []kmsg.TaskIDs{}
	join := &kmsg.StreamsGroupHeartbeatRequest{Group: "app", MemberID: "m", ActiveTasks: none, StandbyTasks: none, WarmupTasks: none,
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SourceTopics: []string{"orders"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "foreign"}, {Topic: "log"}, {Topic: "wrong", ReplicationFactor: 99}}}}}}
	f.cluster.create = func(spec proxy.TopicSpec) error {
		if spec.Name == "foreign" {
			return proxy.Errorf(kerr.TopicAlreadyExists, "adopt it")
		}
		return nil
	}
	c := f.dial()
	f.cluster.update(func(v *proxy.View) { v.Adoption.Waiting = []string{"log"} })
	if code := do[*kmsg.StreamsGroupHeartbeatResponse](c, 0, join).ErrorCode; code != kerr.CoordinatorLoadInProgress.Code {
		t.Errorf("a topic waits for adoption: code %d", code)
	}
	f.cluster.update(func(v *proxy.View) { v.Adoption.Waiting = nil })
	resp := do[*kmsg.StreamsGroupHeartbeatResponse](c, 0, join)
	log := f.cluster.View().Topics.Named("log")
	if len(resp.Status) != 2 || !strings.Contains(resp.Status[1].StatusDetail, "Creation failed: foreign (adopt it), wrong (") || log == nil || len(log.Partitions) != 3 {
		t.Errorf("%+v, and the changelog is %+v", resp, log)
	}
}
