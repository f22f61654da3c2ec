package server

import (
	"strings"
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
	orders := f.cluster.View().Topics["orders"]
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
