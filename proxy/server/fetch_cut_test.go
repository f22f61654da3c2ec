package server

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// manyRecords returns a batch of 100 records of a kilobyte, as the leader merges it.
func manyRecords() []byte { return batchOf(slices.Repeat([]string{strings.Repeat("x", 1000)}, 100)...) }

func withLimits(req *kmsg.FetchRequest, request, partition int32) *kmsg.FetchRequest {
	req.MaxBytes = request
	for i := range req.Topics {
		req.Topics[i].Partitions[0].PartitionMaxBytes = partition
	}
	return req
}

// A consumer with small limits gets every record once, and no response above them.
func TestMergedBatchIsCutForASmallConsumer(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.appendBehind("orders", manyRecords())
	f.appendBehind("orders", manyRecords())
	c := f.dial()
	for version := int16(4); version <= 12; version++ {
		for _, others := range [][]fetchPart{nil, {{name: "unknown"}}} {
			for _, limits := range [][2]int32{{20_000, 1 << 20}, {1 << 20, 20_000}, {20_000, 1}} {
				for at := int64(0); at < 200; {
					req := withLimits(fetchOf(0, append([]fetchPart{{name: "orders", offset: at}}, others...)...), limits[0], limits[1])
					p := fetched(do[*kmsg.FetchResponse](c, version, req))[partitionKey{"orders", 0}]
					all := spans(t, p.RecordBatches)
					if p.ErrorCode != 0 || p.HighWatermark != 200 || len(p.RecordBatches) > 20_000 ||
						len(all) != 1 || all[0][0] != at || all[0][1] != all[0][2]-1 || all[0][2] != min(19, 100-at%100) {
						t.Fatalf("v%d, limits %v, at %d: code %d, %d bytes, batches %v", version, limits, at, p.ErrorCode, len(p.RecordBatches), all)
					}
					at += all[0][2]
				}
			}
		}
	}
}

// Tools read one batch at a time with a limit of one byte.
func TestLimitThatNoBatchMeetsCutsNothing(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.appendBehind("orders", manyRecords())
	p := do[*kmsg.FetchResponse](f.dial(), 12, withLimits(fetchOf(0, fetchPart{name: "orders"}), 1<<20, 1)).Topics[0].Partitions[0]
	if all := spans(t, p.RecordBatches); !slices.Equal(all, [][3]int64{{0, 99, 100}}) {
		t.Errorf("batches %v", all)
	}
}

// answering has the broker respond to its next request with the records of some partitions of orders.
func (b *handBroker) answering(up io.Writer, corr uint32, records map[int32][]byte) {
	b.t.Helper()
	resp := &kmsg.FetchResponse{Version: 12, Topics: []kmsg.FetchResponseTopic{{Topic: "orders"}}}
	for partition := range int32(2) {
		if batches, ok := records[partition]; ok {
			p := partitionWith(100, 100, batches)
			p.Partition = partition
			resp.Topics[0].Partitions = append(resp.Topics[0].Partitions, p)
		}
	}
	if _, err := up.Write(kafkawire.AppendResponse(nil, int16(kmsg.Fetch), 12, int32(corr), resp)); err != nil {
		b.t.Fatal(err)
	}
}

// Kafka gives a batch above a partition's limit only to the first partition of a response.
func TestPartitionBehindABusyOneGetsItsPiece(t *testing.T) {
	f, b := newHandFixture(t)
	c := f.dial()
	req := withLimits(fetchOf(0, fetchPart{name: "orders"}, fetchPart{name: "orders", partition: 1, offset: 30}), 1<<20, 20_000)
	corr, up := c.send(req), b.next()
	b.answering(up, b.asked(up), map[int32][]byte{0: batchOf("a"), 1: {}})
	b.answering(up, b.asked(up), map[int32][]byte{1: manyRecords()})
	got := fetched(receive[*kmsg.FetchResponse](c, corr, req))
	first, second := spans(t, got[partitionKey{"orders", 0}].RecordBatches), spans(t, got[partitionKey{"orders", 1}].RecordBatches)
	if !slices.Equal(first, [][3]int64{{0, 0, 1}}) || !slices.Equal(second, [][3]int64{{30, 18, 19}}) {
		t.Errorf("batches %v and %v", first, second)
	}

	// Without room in the response the broker is not asked again: it would get no response here.
	req.MaxBytes = 20_050
	corr = c.send(req)
	b.answering(up, b.asked(up), map[int32][]byte{0: batchOf("a"), 1: {}})
	if p := fetched(receive[*kmsg.FetchResponse](c, corr, req))[partitionKey{"orders", 1}]; p.ErrorCode != 0 || len(p.RecordBatches) > 0 {
		t.Errorf("code %d, %d bytes", p.ErrorCode, len(p.RecordBatches))
	}
}

// A response that needs no cut is not decoded, so the client is sent the buffer into which it was read.
// TestFetchIsPassedOnWhileItComes has the limits that most consumers have.
func TestFetchThatNeedsNoCutIsNotCopied(t *testing.T) {
	merged := manyRecords()
	for name, c := range map[string]struct {
		records []byte
		limit   int
		copied  bool
	}{
		"it just fits":           {merged, len(merged), false},
		"the second is cut off":  {slices.Concat(merged, merged[:500]), len(merged) + 500, false},
		"one large record":       {batchOf(strings.Repeat("x", 50_000)), 100, false},
		"no records":             {[]byte{}, 100, false},
		"one byte too many here": {merged, len(merged) - 1, true},
	} {
		resp := &kmsg.FetchResponse{Version: 12, Topics: []kmsg.FetchResponseTopic{
			{Topic: "orders", Partitions: []kmsg.FetchResponseTopicPartition{partitionWith(100, 100, c.records)}}}}
		raw := kafkawire.AppendResponse(nil, int16(kmsg.Fetch), 12, 1, resp)[4:]
		f := &fetchState{r: new(request), version: 12, small: true, parts: []fetchPart{{name: "orders", limit: c.limit}}}
		f.r.Key, f.r.Version, f.req.MaxBytes = int16(kmsg.Fetch), 12, 1<<20
		a, err := f.patchResponse(raw)
		if err != nil || (a.decoded != nil) != c.copied || !bytes.Contains(raw, c.records[min(len(c.records), 17):min(len(c.records), 500)]) {
			t.Errorf("%s: decoded %v, %v", name, a.decoded != nil, err)
		}
	}
}
