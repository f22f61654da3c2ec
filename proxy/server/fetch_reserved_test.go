package server

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

const (
	applierProducer = int64(1) << 61
	reservedEnd     = 301
)

// withReservedOffsets returns a fixture whose topic has one record, and continues at reservedEnd. Its settings do not know of a gap.
func withReservedOffsets(t *testing.T) *fixture {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.appendBehind("orders", wiretest.WithProducer(batchOf("old"), applierProducer, 0, 0))
	f.reserve(proxy.Reserved{End: reservedEnd})
	return f
}

func (f *fixture) reserve(offsets proxy.Reserved) {
	partition := f.cluster.View().Topics.Named("orders").At(0)
	f.cluster.mu.Lock()
	defer f.cluster.mu.Unlock()
	f.cluster.reads.reserved = map[proxy.TopicPartition]proxy.Reserved{partition: offsets}
}

func fetchOrders(c *rawClient, version int16, offset int64, wait time.Duration) kmsg.FetchResponseTopicPartition {
	return do[*kmsg.FetchResponse](c, version, fetchOf(wait, fetchPart{name: "orders", offset: offset})).Topics[0].Partitions[0]
}

func TestFetchWaitsAmongReservedOffsets(t *testing.T) {
	const wait = 50 * time.Millisecond
	c := withReservedOffsets(t).dial()
	for _, version := range []int16{4, 11, 12} {
		for _, offset := range []int64{1, 2, reservedEnd} {
			began := time.Now()
			got := fetchOrders(c, version, offset, wait)
			if got.ErrorCode != 0 || len(got.RecordBatches) > 0 || got.HighWatermark != offset || got.LastStableOffset != offset {
				t.Errorf("v%d at offset %d: %+v", version, offset, got)
			}
			if took := time.Since(began); took < wait {
				t.Errorf("v%d at offset %d: the response came after %v, so the consumer would spin", version, offset, took)
			}
		}
		if got := fetchOrders(c, version, reservedEnd+1, wait); got.ErrorCode != kerr.OffsetOutOfRange.Code {
			t.Errorf("v%d beyond the reserved offsets: %+v", version, got)
		}
	}
}

func TestConsumerAmongReservedOffsetsSkipsNothing(t *testing.T) {
	const position = 200
	f := withReservedOffsets(t)
	f.reserve(proxy.Reserved{End: reservedEnd, GapLength: reservedEnd - 1})
	c := f.dial()

	f.appendBehind("orders", kafkawire.AppendGapFiller(nil, 100, applierProducer, 0, 1))
	if got := fetchOrders(c, 12, position, time.Millisecond); got.ErrorCode != 0 || len(got.RecordBatches) > 0 {
		t.Errorf("while the broker has a part of the gap: %+v", got)
	}

	f.appendBehind("orders", kafkawire.AppendGapFiller(nil, reservedEnd-101, applierProducer, 0, 101))
	f.appendBehind("orders", wiretest.WithProducer(batchOf("new"), applierProducer, 0, reservedEnd))
	for _, offset := range []int64{1, position, reservedEnd} {
		got := fetchOrders(c, 12, offset, time.Minute)
		if all := spans(t, got.RecordBatches); !slices.Equal(all, [][3]int64{{reservedEnd, 0, 1}}) {
			t.Errorf("at offset %d: batches %v, error %d", offset, all, got.ErrorCode)
		}
	}
}

// A broker needs a while for a gap. Readers of tables wait for the offset before the log end, which must not be a filler meanwhile.
func TestLogEndPassesAGapOnlyWithItsRecord(t *testing.T) {
	f := withReservedOffsets(t)
	f.reserve(proxy.Reserved{End: reservedEnd, GapLength: reservedEnd - 1})
	c := f.dial()
	req := &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders",
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: latestTimestamp}}}}}

	for _, step := range []struct {
		batch []byte
		end   int64
	}{
		{kafkawire.AppendGapFiller(nil, 100, applierProducer, 0, 1), 1},
		{kafkawire.AppendGapFiller(nil, reservedEnd-101, applierProducer, 0, 101), 1},
		{wiretest.WithProducer(batchOf("new"), applierProducer, 0, reservedEnd), reservedEnd + 1},
	} {
		f.appendBehind("orders", step.batch)
		if got := do[*kmsg.ListOffsetsResponse](c, 6, req).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.Offset != step.end {
			t.Errorf("%+v, want the offset %d", got, step.end)
		}
	}
}

func TestConsumerPassesALongGapInOneFetch(t *testing.T) {
	f := withReservedOffsets(t)
	f.reserve(proxy.Reserved{End: reservedEnd, GapLength: reservedEnd - 1})
	for offset := range int32(reservedEnd - 1) {
		f.appendBehind("orders", kafkawire.AppendGapFiller(nil, 1, applierProducer, 0, offset+1))
	}
	f.appendBehind("orders", wiretest.WithProducer(batchOf("new"), applierProducer, 0, reservedEnd))

	c := f.dial()
	for offset, want := range map[int64]int64{0: 0, 1: reservedEnd, 200: reservedEnd} {
		req := fetchOf(time.Minute, fetchPart{name: "orders", offset: offset})
		req.Topics[0].Partitions[0].PartitionMaxBytes = 500
		got := do[*kmsg.FetchResponse](c, 12, req).Topics[0].Partitions[0]
		if all := spans(t, got.RecordBatches); !slices.Equal(all, [][3]int64{{want, 0, 1}}) {
			t.Errorf("at offset %d: batches %v, error %d", offset, all, got.ErrorCode)
		}
	}
}

func TestPositionAmongReservedOffsetsIsValid(t *testing.T) {
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}}}}
	got := do[*kmsg.OffsetForLeaderEpochResponse](withReservedOffsets(t).dial(), 4, req).Topics[0].Partitions[0]
	if got.ErrorCode != 0 || got.EndOffset != reservedEnd {
		t.Errorf("the response is %+v, so a consumer would report a truncation", got)
	}
}
