package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/adminapi"
	"lockstep/proxy/topicsettings"
)

// TestReplicasOfNewTopics: the cluster shows as many replicas as the client asked for, or as the
// brokers' default says.
func TestReplicasOfNewTopics(t *testing.T) {
	v := &proxy.View{Nodes: make([]proxy.Node, 3)}
	for i := range v.Nodes {
		v.Nodes[i].ID = int32(i + 1)
	}
	defaults := map[string]string{}
	s := &topicsettings.Effective{Brokers: fakeSettings{all: defaults}}
	spec := func(factor int16, assigned ...int32) (proxy.TopicSpec, *proxy.KafkaError) {
		rt := kmsg.NewCreateTopicsRequestTopic()
		rt.Topic, rt.NumPartitions, rt.ReplicationFactor = "t", 1, factor
		if len(assigned) > 0 {
			a := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
			a.Replicas = assigned
			rt.NumPartitions, rt.ReplicaAssignment = -1, append(rt.ReplicaAssignment, a)
		}
		return adminapi.NewTopic(s, v, &rt)
	}
	want := func(replicas int32, factor int16, assigned ...int32) {
		t.Helper()
		if got, p := spec(factor, assigned...); p != nil || got.Replicas != replicas {
			t.Errorf("factor %d, assigned to %v: %d replicas, %v; want %d", factor, assigned, got.Replicas, p, replicas)
		}
	}
	want(2, 2)
	want(3, 3)
	want(0, -1)
	want(2, -1, 3, 1)
	defaults["default.replication.factor"] = "2"
	want(2, -1)
	defaults["default.replication.factor"] = "5"
	want(3, -1)
	if _, p := spec(4); p == nil || p.Code != kerr.InvalidReplicationFactor.Code {
		t.Errorf("more replicas than nodes: %v", p)
	}
	// A witness counts, but cannot be named.
	v.Nodes, v.Witness = v.Nodes[:2], true
	want(3, 3)
	want(3, -1)
	if _, p := spec(4); p == nil || p.Code != kerr.InvalidReplicationFactor.Code {
		t.Errorf("more replicas than nodes and witness: %v", p)
	}
	if _, p := spec(-1, 1, 2, 3); p == nil || p.Code != kerr.InvalidReplicaAssignment.Code {
		t.Errorf("assigned to the witness: %v", p)
	}
}

// TestReplicasOfAutoCreatedTopics: they are like those of a topic that CreateTopics creates with
// -1 and -1.
func TestReplicasOfAutoCreatedTopics(t *testing.T) {
	defaults := map[string]string{"default.replication.factor": "2"}
	f := newFixture(t, func(c *Config) { c.Brokers = fakeSettings{all: defaults} })
	made := make(map[string]proxy.TopicSpec)
	f.cluster.behave(func() {
		f.cluster.create = func(spec proxy.TopicSpec) error { made[spec.Name] = spec; return nil }
	})
	c := f.dial()
	if got := do[*kmsg.MetadataResponse](c, 9, metadataOf(true, "used")).Topics[0]; got.ErrorCode != 0 {
		t.Fatalf("created on first use: code %d", got.ErrorCode)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = "asked", -1, -1
	req.Topics = append(req.Topics, rt)
	if got := do[*kmsg.CreateTopicsResponse](c, 5, req).Topics[0]; got.ErrorCode != 0 {
		t.Fatalf("created by request: code %d", got.ErrorCode)
	}
	used, asked := made["used"], made["asked"]
	if used.Replicas != 2 || used.Replicas != asked.Replicas || used.Partitions != asked.Partitions || !used.Auto || asked.Auto {
		t.Errorf("created on first use: %+v, by request: %+v", used, asked)
	}
}
