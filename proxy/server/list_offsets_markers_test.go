package server

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

func TestOnlySearchesByTimePassMarkers(t *testing.T) {
	f := newFixture(t, func(c *Config) {
		c.SearchPastMarker = func(_ context.Context, _ *proxy.Topic, _ int32, ms int64, _ bool, brokers Found) Found {
			return Found{Offset: brokers.Offset + 10, TimestampMs: ms}
		}
	})
	f.createTopic("orders", 1, nil)
	f.answer(kmsg.ListOffsets, func(req kmsg.Request) kmsg.Response {
		return &kmsg.ListOffsetsResponse{Version: req.GetVersion(), Topics: []kmsg.ListOffsetsResponseTopic{{Topic: "orders",
			Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: 3, Timestamp: 9000}}}}}
	})
	c := f.dial()
	for ms, want := range map[int64]Found{
		500:             {Offset: 13, TimestampMs: 500},
		latestTimestamp: {Offset: 3, TimestampMs: 9000},
		maxTimestamp:    {Offset: 3, TimestampMs: 9000},
	} {
		p := do[*kmsg.ListOffsetsResponse](c, 7, listOffsetsOf("orders", 0, ms)).Topics[0].Partitions[0]
		if got := (Found{Offset: p.Offset, TimestampMs: p.Timestamp}); got != want {
			t.Errorf("timestamp %d: %+v, want %+v", ms, got, want)
		}
	}
}
