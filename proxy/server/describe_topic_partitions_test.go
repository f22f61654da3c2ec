package server

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// describeAll reads pages of so many partitions to the end, as clients do.
func describeAll(c *rawClient, limit int32, topics ...string) (pages [][]string) {
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = limit
	for _, name := range topics {
		t := kmsg.NewDescribeTopicPartitionsRequestTopic()
		t.Topic = name
		req.Topics = append(req.Topics, t)
	}
	for len(pages) < 20 {
		resp := do[*kmsg.DescribeTopicPartitionsResponse](c, 0, req)
		var page []string
		for _, t := range resp.Topics {
			if t.ErrorCode != 0 {
				page = append(page, fmt.Sprint(*t.Topic, " ", t.ErrorCode))
			}
			for _, p := range t.Partitions {
				page = append(page, fmt.Sprint(*t.Topic, "-", p.Partition, ":", p.LeaderID))
			}
		}
		pages = append(pages, page)
		if resp.NextCursor == nil {
			return pages
		}
		next := kmsg.NewDescribeTopicPartitionsRequestCursor()
		next.Topic, next.Partition = resp.NextCursor.Topic, resp.NextCursor.Partition
		req.Cursor = &next
	}
	return pages
}

func TestDescribeTopicPartitions(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.placed("a", 1, 1, -1)
	f.placed("b", 1)
	f.placed("c", 1, 1)
	c := f.dial()
	for _, tc := range []struct {
		limit  int32
		topics []string
		want   [][]string
	}{
		{2000, nil, [][]string{{"a-0:1", "a-1:1", "a-2:-1", "b-0:1", "c-0:1", "c-1:1"}}},
		{2, nil, [][]string{{"a-0:1", "a-1:1"}, {"a-2:-1", "b-0:1"}, {"c-0:1", "c-1:1"}}},
		{3, nil, [][]string{{"a-0:1", "a-1:1", "a-2:-1"}, {"b-0:1", "c-0:1", "c-1:1"}}},
		{-5, []string{"b", "c", "b"}, [][]string{{"b-0:1"}, {"c-0:1"}, {"c-1:1"}}},
		{2000, []string{"nowhere", "b", "a b"}, [][]string{{"a b 17", "b-0:1", "nowhere 3"}}},
	} {
		if got := describeAll(c, tc.limit, tc.topics...); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%v by %d: %v, want %v", tc.topics, tc.limit, got, tc.want)
		}
	}
	// Kafka returns empty lists, which is not null, where no replica is one of these.
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit, req.Topics = 1, []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "b"}}
	if p := do[*kmsg.DescribeTopicPartitionsResponse](c, 0, req).Topics[0].Partitions[0]; p.EligibleLeaderReplicas == nil || p.LastKnownELR == nil || len(p.EligibleLeaderReplicas)+len(p.LastKnownELR) > 0 {
		t.Errorf("eligible leaders: %#v, last known: %#v", p.EligibleLeaderReplicas, p.LastKnownELR)
	}
	for _, bad := range []kmsg.DescribeTopicPartitionsRequestCursor{{Topic: "b"}, {Topic: "a", Partition: -1}} {
		req := kmsg.NewPtrDescribeTopicPartitionsRequest()
		req.Topics, req.Cursor = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "a"}}, &bad
		if resp := do[*kmsg.DescribeTopicPartitionsResponse](c, 0, req); len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != kerr.InvalidRequest.Code {
			t.Errorf("cursor %+v: %+v", bad, resp)
		}
	}
}

// TestUnknownTopicIsNotDescribedTooEarly: clients treat an unknown topic as final.
func TestUnknownTopicIsNotDescribedTooEarly(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 1, nil)
	f.cluster.update(func(v *proxy.View) { v.CatalogReady = false })
	if got := describeAll(f.dial(), 2000, "orders"); !reflect.DeepEqual(got, [][]string{{"orders-0:1"}}) {
		t.Errorf("a topic that is known: %v", got)
	}
	c := f.dial()
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "payments"}}
	c.send(req)
	c.closed()
}

// TestDescribeTopicPartitionsNeedsDescribe: the broker decides which topics the client sees.
func TestDescribeTopicPartitionsNeedsDescribe(t *testing.T) {
	f := newFixture(t, nil)
	f.placed("seen", 1)
	f.placed("unseen", 1)
	f.judge(map[string]int32{"seen": rights.Describe})
	c := f.dial()
	if got, want := describeAll(c, 2000), [][]string{{"seen-0:1"}}; !reflect.DeepEqual(got, want) {
		t.Errorf("all topics: %v, want %v", got, want)
	}
	if got, want := describeAll(c, 2000, "unseen", "seen"), [][]string{{"seen-0:1", "unseen 29"}}; !reflect.DeepEqual(got, want) {
		t.Errorf("both topics: %v, want %v", got, want)
	}
}
