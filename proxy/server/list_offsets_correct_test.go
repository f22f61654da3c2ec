package server

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

func TestOnlySearchesByTimeAreCorrected(t *testing.T) {
	const failing = 13
	f := newFixture(t, func(c *Config) {
		c.CorrectByTime = func(_ context.Context, _ *proxy.Topic, _ int32, ms int64, _ bool, brokers Found) (Found, error) {
			if ms == failing {
				return Found{}, errors.New("the broker is down")
			}
			return Found{Offset: brokers.Offset + 10, TimestampMs: ms}, nil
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
		maxTimestamp:    {Offset: 13, TimestampMs: maxTimestamp},
	} {
		p := do[*kmsg.ListOffsetsResponse](c, 7, listOffsetsOf("orders", 0, ms)).Topics[0].Partitions[0]
		if got := (Found{Offset: p.Offset, TimestampMs: p.Timestamp}); got != want {
			t.Errorf("timestamp %d: %+v, want %+v", ms, got, want)
		}
	}
	if p := do[*kmsg.ListOffsetsResponse](c, 7, listOffsetsOf("orders", 0, failing)).Topics[0].Partitions[0]; p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("if the result cannot be checked: %+v", p)
	}
}
