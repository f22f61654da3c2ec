package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

// Clients keep a connection's ApiVersions, so a new cluster offers what it will serve once it has its feature level.
func TestStartingNodeOffersEveryAPI(t *testing.T) {
	f := newFixture(t, nil)
	f.cluster.update(func(v *proxy.View) { v.Starting = "it has no feature level" })

	offered := f.srv.offered()
	for i, api := range kafkawire.Served() {
		if i >= len(offered) || offered[i].Key != api.Key || offered[i].Max != api.Max {
			t.Fatalf("%s %d is not offered", api.Name, api.Max)
		}
	}
}

// A node that cannot finish its start sends clients elsewhere. Its list of topics may be incomplete.
func TestStartingNodeListsNothing(t *testing.T) {
	f := newFixture(t, nil)
	f.cluster.update(func(v *proxy.View) { v.Starting, v.CatalogReady, v.Contact = "it is alone", false, proxy.CutOff })

	for _, req := range []kmsg.Request{&kmsg.MetadataRequest{Version: 12}, &kmsg.DescribeTopicPartitionsRequest{}, &kmsg.DescribeClusterRequest{}} {
		c := f.dial()
		c.send(req)
		c.closed()
	}

	named := do[*kmsg.MetadataResponse](f.dial(), 12, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("unknown")}}})
	if code := named.Topics[0].ErrorCode; code != kerr.LeaderNotAvailable.Code {
		t.Errorf("a named topic has error %d", code)
	}
}

// A restarted node knows no brokers until it has replayed the catalog. Kafka never sends an empty list of brokers.
func TestStartingNodeNamesNoEmptyCluster(t *testing.T) {
	f := newFixture(t, func(cfg *Config) { cfg.Listeners[0].Advertised = proxy.Endpoint{Host: "kafka-1", Port: 9092} })
	f.cluster.update(func(v *proxy.View) {
		v.Starting, v.CatalogReady, v.Contact, v.Nodes = "it is alone", false, proxy.CutOff, nil
	})

	resp := do[*kmsg.MetadataResponse](f.dial(), 12, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("unknown")}}})
	if b := resp.Brokers; len(b) != 1 || b[0].NodeID != f.cluster.View().Self || b[0].Host != "kafka-1" || b[0].Port != 9092 {
		t.Errorf("the brokers are %+v, want this node alone", b)
	}
}

// A topic that needs a node which does not join in time gets a retriable error, unless no such node would make it valid.
func TestTopicNeedsExpectedNode(t *testing.T) {
	f := newFixture(t, nil)
	f.cluster.update(func(v *proxy.View) { v.Expected.Nodes = []int32{9} })
	most := int16(f.cluster.View().MaxReplicas())

	resp := do[*kmsg.CreateTopicsResponse](f.dial(), 7, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{
		{Topic: "one-more", NumPartitions: 1, ReplicationFactor: most + 1},
		{Topic: "two-more", NumPartitions: 1, ReplicationFactor: most + 2},
		{Topic: "misconfigured", NumPartitions: 1, ReplicationFactor: most + 1, Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms"}}},
	}})
	for i, want := range []*kerr.Error{kerr.NotController, kerr.InvalidReplicationFactor, kerr.InvalidConfig} {
		if got := resp.Topics[i]; got.ErrorCode != want.Code {
			t.Errorf("%s: error %d, want %s", got.Topic, got.ErrorCode, want.Message)
		}
	}
}
