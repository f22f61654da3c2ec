package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// metadataOf asks for topics by name; none means none, not all.
func metadataOf(create bool, names ...string) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = create
	req.Topics = []kmsg.MetadataRequestTopic{}
	for _, name := range names {
		mt := kmsg.NewMetadataRequestTopic()
		mt.Topic = new(name)
		req.Topics = append(req.Topics, mt)
	}
	return req
}

// TestMetadataShowsTheView in every version, and nothing of the broker's own metadata.
func TestMetadataShowsTheView(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 3, nil)
	f.cluster.update(func(v *proxy.View) {
		v.Nodes[1] = proxy.Node{ID: 2, Rack: "b", Alive: true, Listeners: map[string]proxy.Endpoint{testListener: {Host: "two.example", Port: 9093}, "OTHER": {Host: "internal", Port: 1}}}
		v.Nodes[2] = proxy.Node{ID: 3, Alive: false, Listeners: map[string]proxy.Endpoint{testListener: {Host: "three.example", Port: 9094}}}
		v.Controller = 2
	})
	f.cluster.setLeader("orders", 1, 2)
	f.cluster.setLeader("orders", 2, 3) // which is dead
	c := f.dial()
	for version := int16(0); version <= 13; version++ {
		req := metadataOf(false, "orders")
		req.IncludeClusterAuthorizedOperations = version >= 8 && version <= 10
		req.IncludeTopicAuthorizedOperations = version >= 8
		resp := do[*kmsg.MetadataResponse](c, version, req)
		var brokers []string
		for _, b := range resp.Brokers {
			brokers = append(brokers, fmt.Sprint(b.NodeID, b.Host))
		}
		if want := fmt.Sprint([]string{"1127.0.0.1", "2two.example"}); fmt.Sprint(brokers) != want {
			t.Errorf("v%d: brokers %v, want %s", version, brokers, want)
		}
		if version >= 1 && resp.ControllerID != 2 {
			t.Errorf("v%d: controller %d", version, resp.ControllerID)
		}
		if version >= 2 && (resp.ClusterID == nil || *resp.ClusterID != "test-cluster") {
			t.Errorf("v%d: cluster id %v", version, resp.ClusterID)
		}
		if id := resp.Topics[0].TopicID; version >= 10 && id != f.cluster.View().Topics.Named("orders").KafkaID {
			t.Errorf("v%d: topic id %x", version, id)
		}
		if cluster := resp.AuthorizedOperations; version >= 8 && (resp.Topics[0].AuthorizedOperations != 3576 || version <= 10 && cluster != 8096) {
			t.Errorf("v%d: operations %d and %d", version, resp.AuthorizedOperations, resp.Topics[0].AuthorizedOperations)
		}
		parts := resp.Topics[0].Partitions
		want := []struct {
			leader int32
			code   int16
		}{{1, 0}, {2, 0}, {-1, kerr.LeaderNotAvailable.Code}}
		for i, p := range parts {
			if p.Leader != want[i].leader || p.ErrorCode != want[i].code || !slices.Equal(p.Replicas, []int32{1, 2, 3}) || !slices.Equal(p.ISR, []int32{1, 2, 3}) {
				t.Errorf("v%d partition %d: %+v", version, i, p)
			}
			if version >= 7 && p.LeaderEpoch != -1 {
				t.Errorf("v%d partition %d: epoch %d", version, i, p.LeaderEpoch)
			}
			if version >= 5 && !slices.Equal(p.OfflineReplicas, []int32{3}) {
				t.Errorf("v%d partition %d: offline %v", version, i, p.OfflineReplicas)
			}
		}
	}
	f.cluster.update(func(v *proxy.View) { v.Controller = 3 })
	if got := do[*kmsg.MetadataResponse](c, 9, metadataOf(false)); got.ControllerID != -1 || len(got.Topics) != 0 || got.AuthorizedOperations != rights.NoOperations {
		t.Errorf("dead controller %d, %d topics, operations %d", got.ControllerID, len(got.Topics), got.AuthorizedOperations)
	}
}

// TestMetadataWhichTopics: all, none, some, and how each version asks for them.
func TestMetadataWhichTopics(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("b", 1, nil)
	f.createTopic("a", 1, nil)
	c := f.dial()
	all := kmsg.NewPtrMetadataRequest()
	for _, tc := range []struct {
		name    string
		version int16
		req     *kmsg.MetadataRequest
		want    string
	}{
		{"all", 9, all, "a:0 b:0"},
		{"all in v1", 1, all, "a:0 b:0"},
		{"all in v0", 0, metadataOf(false), "a:0 b:0"},
		{"none", 4, metadataOf(false), ""},
		{"one twice", 9, metadataOf(false, "b", "b"), "b:0"},
		{"unknown", 9, metadataOf(false, "c"), "c:3"},
		{"illegal", 9, metadataOf(true, "a b", "..", "", strings.Repeat("x", 250)), "a b:17 ..:17 :17 " + strings.Repeat("x", 250) + ":17"},
		{"internal", 9, metadataOf(true, "__consumer_offsets", "__transaction_state"), "__consumer_offsets:0 __transaction_state:3"},
		{"none was created", 9, all, "a:0 b:0"},
	} {
		var got []string
		for _, mt := range do[*kmsg.MetadataResponse](c, tc.version, tc.req).Topics {
			got = append(got, fmt.Sprintf("%s:%d", *mt.Topic, mt.ErrorCode))
		}
		if s := strings.Join(got, " "); s != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, s, tc.want)
		}
	}
	if f.cluster.View().Topics.Len() != 2 {
		t.Error("a topic was created")
	}
	f.cluster.update(func(v *proxy.View) { v.CatalogReady = false })
	if got := do[*kmsg.MetadataResponse](c, 9, metadataOf(true, "c")).Topics[0].ErrorCode; got != kerr.LeaderNotAvailable.Code {
		t.Errorf("before the catalog is known: code %d", got)
	}
}

// TestAutoCreate: allowed, forbidden by the request, forbidden by the node, failing.
func TestAutoCreate(t *testing.T) {
	f := newFixture(t, nil)
	c := f.dial()
	got := do[*kmsg.MetadataResponse](c, 9, metadataOf(true, "orders")).Topics[0]
	if got.ErrorCode != 0 || len(got.Partitions) != 2 || got.Partitions[1].Leader != 1 {
		t.Errorf("created: %+v", got)
	}
	if got := do[*kmsg.MetadataResponse](c, 3, metadataOf(false, "old")).Topics[0]; got.ErrorCode != 0 {
		t.Errorf("version 3 cannot say no: %+v", got)
	}
	f.cluster.behave(func() {
		f.cluster.create = func(proxy.TopicSpec) error { return &proxy.KafkaError{Code: kerr.PolicyViolation.Code} }
	})
	if got := do[*kmsg.MetadataResponse](c, 9, metadataOf(true, "refused")).Topics[0]; got.ErrorCode != kerr.PolicyViolation.Code {
		t.Errorf("refused: code %d", got.ErrorCode)
	}
	f.cluster.behave(func() { f.cluster.create = func(proxy.TopicSpec) error { return context.DeadlineExceeded } })
	if got := do[*kmsg.MetadataResponse](c, 9, metadataOf(true, "slow")).Topics[0]; got.ErrorCode != kerr.LeaderNotAvailable.Code {
		t.Errorf("failing: code %d", got.ErrorCode)
	}
	off := newFixture(t, func(c *Config) { c.Topics.AutoCreate = false })
	if got := do[*kmsg.MetadataResponse](off.dial(), 9, metadataOf(true, "orders")).Topics[0]; got.ErrorCode != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("switched off: code %d", got.ErrorCode)
	}
}

// recreatedTopic is a name that the fake cluster remembers from a deleted topic.
const recreatedTopic = "recreated"

// Kafka never shows a topic in the response that creates it, and Java's producer depends on that after a deletion.
func TestRecreatedTopicIsShownOnlyInALaterResponse(t *testing.T) {
	c := newFixture(t, nil).dial()
	for i, want := range []int16{kerr.LeaderNotAvailable.Code, 0} {
		got := do[*kmsg.MetadataResponse](c, 12, metadataOf(true, recreatedTopic)).Topics[0]
		if hasID := got.TopicID != proxy.NoTopicID; got.ErrorCode != want || hasID != (want == 0) {
			t.Errorf("response %d: %+v", i, got)
		}
	}
}

// TestAutoCreateIsBounded: many names lead to few creations, each once, and a slow catalog does
// not delay the response.
func TestAutoCreateIsBounded(t *testing.T) { simulate(t, autoCreateIsBounded) }

func autoCreateIsBounded(t *testing.T, on network) {
	f := newFixtureOn(t, on, nil)
	f.srv.auto.wait = 20 * time.Millisecond // before the first connection
	var creating atomic.Int32
	release := make(chan struct{})
	f.cluster.behave(func() {
		f.cluster.create = func(proxy.TopicSpec) error { creating.Add(1); <-release; return context.Canceled }
	})
	defer close(release)
	names := make([]string, maxAutoCreating+20)
	for i := range names {
		names[i] = fmt.Sprint("topic-", i)
	}
	c := f.dial()
	for range 2 {
		for _, mt := range do[*kmsg.MetadataResponse](c, 9, metadataOf(true, names...)).Topics {
			if mt.ErrorCode != kerr.LeaderNotAvailable.Code {
				t.Errorf("%s: code %d", *mt.Topic, mt.ErrorCode)
			}
		}
	}
	if got := creating.Load(); got != maxAutoCreating {
		t.Errorf("%d creations, want %d", got, maxAutoCreating)
	}
}
