package server

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// Clients see the committed log start, although the broker still has the records below it.
func TestCommittedLogStartCounts(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	f.fill("orders", 0, "a", "b")
	f.fill("orders", 0, "c")
	f.fill("orders", 0, strings.Repeat("large enough to be streamed", 20_000))
	f.fill("orders", 1, "other")
	orders := f.cluster.View().Topics.Named("orders")
	f.cluster.behave(func() { f.cluster.reads.starts = map[proxy.TopicPartition]int64{orders.At(0): 2} })
	c := f.dial()
	first, other := partitionKey{"orders", 0}, fetchPart{name: "orders", partition: 1}

	for _, version := range []int16{5, 12} {
		got := fetched(do[*kmsg.FetchResponse](c, version, fetchOf(0, fetchPart{name: "orders", offset: 1}, other)))
		if p := got[first]; p.ErrorCode != kerr.OffsetOutOfRange.Code || len(p.RecordBatches) > 0 || len(got[partitionKey{"orders", 1}].RecordBatches) == 0 {
			t.Errorf("v%d below the log start: %+v", version, got)
		}
		at := fetchPart{name: "orders", offset: 2}
		for _, parts := range [][]fetchPart{{at}, {other, at}, {at, {name: "unknown"}}} {
			if p := fetched(do[*kmsg.FetchResponse](c, version, fetchOf(0, parts...)))[first]; p.ErrorCode != 0 || p.LogStartOffset != 2 || len(p.RecordBatches) == 0 {
				t.Errorf("v%d at the log start, %d partitions: code %d, log start %d", version, len(parts), p.ErrorCode, p.LogStartOffset)
			}
		}
	}
	for timestamp, want := range map[int64]int64{earliestTimestamp: 2, 0: 2, -1: 4} {
		if p := do[*kmsg.ListOffsetsResponse](c, 7, listOffsetsOf("orders", 0, timestamp)).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.Offset != want {
			t.Errorf("timestamp %d: %+v, want offset %d", timestamp, p, want)
		}
	}
	f.followed()
	if p := fetched(do[*kmsg.FetchResponse](c, 12, withRack("r1", fetchOf(0, fetchPart{name: "orders"}))))[first]; p.ErrorCode != kerr.OffsetOutOfRange.Code || p.LogStartOffset != 2 {
		t.Errorf("a follower: %+v", p)
	}
}

// Kafka finds no record by time while a deleted segment has one, and before that it finds a deleted one.
func TestSearchByTimeAfterDeletion(t *testing.T) {
	type state struct {
		start, brokers int64
		refusal        int16
		found          Found
		err            error
	}
	var now atomic.Pointer[state]
	f := newFixture(t, func(c *Config) {
		c.SearchByTime = func(_ context.Context, topic *proxy.Topic, _ int32, ms int64, committed bool) (Found, error) {
			if topic.Name != "orders" || ms != 500 || committed {
				t.Errorf("a search in %s for %d, committed %v", topic.Name, ms, committed)
			}
			return now.Load().found, now.Load().err
		}
	})
	f.createTopic("orders", 1, nil)
	f.answer(kmsg.ListOffsets, func(req kmsg.Request) kmsg.Response {
		return &kmsg.ListOffsetsResponse{Version: req.GetVersion(), Topics: []kmsg.ListOffsetsResponseTopic{{Topic: "orders",
			Partitions: []kmsg.ListOffsetsResponseTopicPartition{{ErrorCode: now.Load().refusal, Offset: now.Load().brokers}}}}}
	})
	orders, c := f.cluster.View().Topics.Named("orders"), f.dial()
	at12, none, denied := Found{Offset: 12, TimestampMs: 600}, Found{Offset: -1, TimestampMs: -1}, kerr.TopicAuthorizationFailed.Code
	for name, tc := range map[string]struct {
		state
		code   int16
		offset int64
	}{
		"the broker finds none":     {state{start: 10, brokers: -1, found: at12}, 0, 12},
		"it finds a deleted one":    {state{start: 10, brokers: 3, found: at12}, 0, 12},
		"only deleted ones match":   {state{start: 10, brokers: 3, found: none}, 0, -1},
		"not all was read":          {state{start: 10, brokers: 3, found: Found{Offset: 90, Partial: true}}, 0, 10},
		"it finds one that is kept": {state{start: 10, brokers: 11, found: at12}, 0, 11},
		"nothing is deleted":        {state{brokers: -1, found: at12}, 0, -1},
		"the search fails":          {state{start: 10, brokers: -1, err: errors.New("down")}, kerr.NotLeaderForPartition.Code, -1},
		"the client may not ask":    {state{start: 10, brokers: -1, refusal: denied, found: at12}, denied, -1},
	} {
		now.Store(&tc.state)
		f.cluster.behave(func() { f.cluster.reads.starts = map[proxy.TopicPartition]int64{orders.At(0): tc.start} })
		p := do[*kmsg.ListOffsetsResponse](c, 7, listOffsetsOf("orders", 0, 500)).Topics[0].Partitions[0]
		if p.ErrorCode != tc.code || p.Offset != tc.offset || p.Offset == 12 && p.Timestamp != 600 {
			t.Errorf("%s: %+v", name, p)
		}
	}
}
