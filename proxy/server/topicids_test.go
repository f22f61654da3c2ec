package server

import (
	"encoding/hex"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// TestMetadataByID asks for topics by their ids, which 10 and 11 have in responses
// only, and for ids that no topic has.
func TestMetadataByID(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.createTopic("other", 1, nil)
	id := f.cluster.View().Topics.Named("orders").KafkaID
	unknown := [16]byte{9, 9, 9}
	c := f.dial()
	ask := func(version int16, ids ...[16]byte) *kmsg.MetadataResponse {
		req := metadataOf(true)
		for _, id := range ids {
			mt := kmsg.NewMetadataRequestTopic()
			mt.TopicID = id
			req.Topics = append(req.Topics, mt)
		}
		return do[*kmsg.MetadataResponse](c, version, req)
	}
	for version := int16(10); version <= 13; version++ {
		resp := ask(version, id, unknown, id)
		if version < 12 {
			if len(resp.Topics) != 3 || resp.Topics[0].ErrorCode != kerr.InvalidRequest.Code || len(resp.Brokers) != 0 {
				t.Errorf("v%d: %+v", version, resp)
			}
			continue
		}
		if len(resp.Topics) != 2 || len(resp.Brokers) == 0 {
			t.Fatalf("v%d: %+v", version, resp)
		}
		missing, found := resp.Topics[0], resp.Topics[1]
		if missing.ErrorCode != kerr.UnknownTopicID.Code || missing.Topic != nil || missing.TopicID != unknown {
			t.Errorf("v%d, unknown: %+v", version, missing)
		}
		if found.ErrorCode != 0 || found.Topic == nil || *found.Topic != "orders" || found.TopicID != id || len(found.Partitions) != 1 {
			t.Errorf("v%d: %+v", version, found)
		}
	}
	f.cluster.update(func(v *proxy.View) { v.CatalogReady = false })
	if got := ask(12, unknown).Topics[0].ErrorCode; got != kerr.LeaderNotAvailable.Code {
		t.Errorf("an id that is not known to be unknown: code %d", got)
	}
	// Before the cluster has ids no topic is known by none.
	f.cluster.update(func(v *proxy.View) {
		v.CatalogReady = true
		old := *v.Topics.Named("orders")
		old.KafkaID = proxy.NoTopicID
		v.Topics.Put(&old)
	})
	if got := ask(12, id).Topics[0].ErrorCode; got != kerr.UnknownTopicID.Code {
		t.Errorf("an id of before: code %d", got)
	}
	if got := do[*kmsg.MetadataResponse](c, 12, metadataOf(false, "orders")).Topics[0]; got.ErrorCode != 0 || got.TopicID != proxy.NoTopicID {
		t.Errorf("without ids: %+v", got)
	}
}

// TestMetadataAsRecorded serves what sarama 1.41 to 1.45 ask if their configured version is 2.8
// or newer.
func TestMetadataAsRecorded(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	raw, err := hex.DecodeString("000000160003000a000000030006736172616d61000000000000")
	if err != nil {
		t.Fatal(err)
	}
	c := f.dial()
	c.write(raw)
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(10)
	resp := receive[*kmsg.MetadataResponse](c, 3, req)
	if len(resp.Brokers) == 0 || len(resp.Topics) != 1 || *resp.Topics[0].Topic != "orders" || resp.Topics[0].TopicID == proxy.NoTopicID {
		t.Errorf("%+v", resp)
	}
}

// TestDeleteTopicsCreatedAgain: while the broker is asked for the client's permissions, the topic is
// deleted and created again. The new one stays.
func TestDeleteTopicsCreatedAgain(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	req := kmsg.NewPtrDeleteTopicsRequest()
	rt := kmsg.NewDeleteTopicsRequestTopic()
	rt.TopicID = f.cluster.View().Topics.Named("orders").KafkaID
	req.Topics, req.TimeoutMillis = append(req.Topics, rt), 5000
	f.broker.ControlKey(int16(kmsg.Metadata), func(kmsg.Request) (kmsg.Response, error, bool) {
		f.cluster.update(func(v *proxy.View) {
			again := *v.Topics.Named("orders")
			again.ID, again.KafkaID = again.ID+100, [16]byte{9, 9, 9}
			v.Topics.Put(&again)
		})
		return nil, nil, false
	})
	resp := do[*kmsg.DeleteTopicsResponse](f.dial(), 6, req)
	if code := resp.Topics[0].ErrorCode; code != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("code %d", code)
	}
	if topic := f.cluster.View().Topics.Named("orders"); topic == nil || topic.KafkaID != [16]byte{9, 9, 9} {
		t.Errorf("the topic of now is %+v", topic)
	}
}

// TestDeleteTopicsByID: a topic may be named by its id, and only once.
func TestDeleteTopicsByID(t *testing.T) {
	f := newFixture(t, nil)
	ids := map[string][16]byte{}
	for _, name := range []string{"a", "b", "c", "d"} {
		f.createTopic(name, 1, nil)
		ids[name] = f.cluster.View().Topics.Named(name).KafkaID
	}
	c := f.dial()
	named := func(name string, id [16]byte) kmsg.DeleteTopicsRequestTopic {
		rt := kmsg.NewDeleteTopicsRequestTopic()
		if rt.TopicID = id; name != "" {
			rt.Topic = new(name)
		}
		return rt
	}
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = 5000
	unknown := [16]byte{9, 9, 9}
	req.Topics = []kmsg.DeleteTopicsRequestTopic{
		named("a", proxy.NoTopicID), named("", ids["b"]), named("c", ids["c"]), named("d", proxy.NoTopicID), named("", ids["d"]),
		named("", unknown), named("", proxy.NoTopicID),
	}
	want := map[string]int16{
		fmt.Sprintf("a %x", ids["a"]):            0,
		fmt.Sprintf("b %x", ids["b"]):            0,
		fmt.Sprintf("c %x", ids["c"]):            kerr.InvalidRequest.Code,
		fmt.Sprintf("d %x", ids["d"]):            kerr.InvalidRequest.Code,
		fmt.Sprintf("<nil> %x", unknown):         kerr.UnknownTopicID.Code,
		fmt.Sprintf("<nil> %x", proxy.NoTopicID): kerr.InvalidRequest.Code,
	}
	resp := do[*kmsg.DeleteTopicsResponse](c, 6, req)
	for _, rt := range resp.Topics {
		name := "<nil>"
		if rt.Topic != nil {
			name = *rt.Topic
		}
		key := fmt.Sprintf("%s %x", name, rt.TopicID)
		if code, ok := want[key]; !ok || code != rt.ErrorCode {
			t.Errorf("%s: code %d, want %d (%t)", key, rt.ErrorCode, code, ok)
		}
	}
	if len(resp.Topics) != len(want) {
		t.Errorf("%d answers, want %d", len(resp.Topics), len(want))
	}
	for name, there := range map[string]bool{"a": false, "b": false, "c": true, "d": true} {
		if got := f.cluster.View().Topics.Named(name) != nil; got != there {
			t.Errorf("topic %s is there: %t", name, got)
		}
	}
}

func TestRewrittenTopicIsOfflineAndNotDeleted(t *testing.T) {
	f := newFixture(t, nil)
	id := [16]byte{7, 7}
	f.cluster.update(func(v *proxy.View) {
		v.Adoption = proxy.Adoption{Waiting: []string{"orders"}, DeletedIDs: map[[16]byte]bool{id: true},
			Rewritten: map[string]proxy.RewrittenTopic{"orders": {KafkaID: id, Partitions: 2}}}
	})
	c := f.dial()

	for _, req := range []*kmsg.MetadataRequest{kmsg.NewPtrMetadataRequest(), metadataOf(true, "orders")} {
		got := do[*kmsg.MetadataResponse](c, 12, req).Topics
		if len(got) != 1 || got[0].ErrorCode != 0 || got[0].TopicID != id || len(got[0].Partitions) != 2 || got[0].Partitions[1].Leader != -1 {
			t.Errorf("Metadata for %+v has %+v", req.Topics, got)
		}
	}
	for _, topics := range [][]kmsg.DescribeTopicPartitionsRequestTopic{nil, {{Topic: "orders"}}} {
		got := do[*kmsg.DescribeTopicPartitionsResponse](c, 0, &kmsg.DescribeTopicPartitionsRequest{Topics: topics, ResponsePartitionLimit: 9}).Topics
		if len(got) != 1 || got[0].ErrorCode != 0 || len(got[0].Partitions) != 2 {
			t.Errorf("DescribeTopicPartitions for %+v has %+v", topics, got)
		}
	}

	byID := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}
	if code := do[*kmsg.MetadataResponse](c, 12, byID).Topics[0].ErrorCode; code != kerr.LeaderNotAvailable.Code {
		t.Errorf("Metadata by id gets %v", kerr.ErrorForCode(code))
	}
	produce := &kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{{TopicID: id, Partitions: []kmsg.ProduceRequestTopicPartition{{}}}}}
	if code := do[*kmsg.ProduceResponse](c, 13, produce).Topics[0].Partitions[0].ErrorCode; code != kerr.NotLeaderForPartition.Code {
		t.Errorf("Produce by id gets %v", kerr.ErrorForCode(code))
	}
}
