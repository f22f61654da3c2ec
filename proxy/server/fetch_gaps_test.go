package server

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// gapReader is a consumer at offset 0 of a compacted partition, whose last stable offset is 50 and whose log ends at 90.
// It opens a new connection for every request.
type gapReader struct {
	*fixture
	broker    *handBroker
	version   int16
	isolation int8
}

func newGapReader(t *testing.T, version int16) *gapReader {
	f, b := newHandFixture(t, noAuthorizer)
	f.cluster.update(func(v *proxy.View) {
		compacted := *v.Topics.Named("orders")
		compacted.Config = map[string]string{"cleanup.policy": "compact"}
		v.Topics.Put(&compacted)
	})
	return &gapReader{f, b, version, kafkawire.ReadCommitted}
}

// holding returns the broker's response with these batches.
func holding(records []byte) *kmsg.FetchResponse {
	p := emptyPartition(0, 0, ends{stable: 50, end: 90})
	p.RecordBatches = records
	return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: "orders", Partitions: []kmsg.FetchResponseTopicPartition{p}}}}
}

// fetch checks the offset that the broker is asked for, lets the broker respond once, and returns what the client gets.
func (r *gapReader) fetch(offset int64, resp *kmsg.FetchResponse) *kmsg.FetchResponse {
	r.t.Helper()
	c, req := r.dial(), r.withIDs(oneFetch(r.version))
	req.IsolationLevel = r.isolation
	corr, up := c.send(req), r.broker.next()
	frame, err := wiretest.ReadResponseFrame(up, 1<<20)
	if err != nil {
		r.t.Fatal(err)
	}

	h, body, _ := kafkawire.ParseRequestHeader(frame)
	asked := kmsg.FetchRequest{Version: h.Version}
	if err := asked.ReadFrom(body); err != nil || asked.Topics[0].Partitions[0].FetchOffset != offset || asked.IsolationLevel != r.isolation {
		r.t.Fatalf("the broker is asked %+v, want offset %d: %v", asked, offset, err)
	}
	if _, err := up.Write(kafkawire.AppendResponse(nil, h.Key, h.Version, h.CorrelationID, resp)); err != nil {
		r.t.Fatal(err)
	}
	return receive[*kmsg.FetchResponse](c, corr, req)
}

// expect is fetch for a response without an error, in which the client must get these batches.
func (r *gapReader) expect(offset int64, records []byte, want ...[3]int64) {
	r.t.Helper()
	p := r.fetch(offset, holding(records)).Topics[0].Partitions[0]
	if got := spans(r.t, p.RecordBatches); p.ErrorCode != 0 || !slices.Equal(got, want) {
		r.t.Errorf("v%d at offset %d: code %d, batches %v, want %v", r.version, offset, p.ErrorCode, got, want)
	}
}

// The broker charges every read to the client's quota, so no filler may be read twice.
func TestProgressInAGapSurvivesQuotasErrorsAndReconnects(t *testing.T) {
	for _, version := range []int16{lastFetchOfKafkaGo, 11, 17} {
		r := newGapReader(t, version)
		r.expect(0, fillerAt(0, 10))
		if got := r.fetch(10, &kmsg.FetchResponse{ThrottleMillis: 700}); got.ThrottleMillis != 700 {
			t.Errorf("v%d: the client is told to wait %d ms", version, got.ThrottleMillis)
		}
		r.expect(10, fillerAt(10, 10))

		failed := holding(nil)
		failed.Topics[0].Partitions[0].ErrorCode = kerr.KafkaStorageError.Code
		if code := r.fetch(20, failed).Topics[0].Partitions[0].ErrorCode; code != kerr.KafkaStorageError.Code {
			t.Errorf("v%d: code %d", version, code)
		}

		record := batchOf("kept")
		binary.BigEndian.PutUint64(record, 20)
		r.expect(20, record, [3]int64{20, 0, 1})
	}
}

// The position of a read_committed consumer must reach the last stable offset, also if another consumer has read beyond it.
func TestGapThatSpansTheLastStableOffset(t *testing.T) {
	r := newGapReader(t, 12)
	r.isolation = 0
	r.expect(0, slices.Concat(fillerAt(0, 50), fillerAt(50, 10)))
	r.isolation = kafkawire.ReadCommitted
	r.expect(0, fillerAt(0, 50), [3]int64{49, 0, 1})
}

// A replica that is rebuilt may get records where it had a gap.
func TestGapsOfAQuarantinedReplicaAreForgotten(t *testing.T) {
	r := newGapReader(t, 12)
	r.expect(0, fillerAt(0, 10))
	healthy := r.cluster.View().Topics.Named("orders")
	r.srv.slots.gaps.forgetUntrusted(r.cluster.View())
	r.expect(10, fillerAt(10, 10))

	quarantined := *healthy
	quarantined.Partitions = []proxy.Partition{{Leader: 2, ISR: []int32{2, 3}}}
	r.cluster.update(func(v *proxy.View) { v.Topics.Put(&quarantined) })
	eventually(t, "the node to forget the gap", func() bool {
		r.srv.slots.gaps.mu.Lock()
		defer r.srv.slots.gaps.mu.Unlock()
		return len(r.srv.slots.gaps.ends) == 0
	})
	r.cluster.update(func(v *proxy.View) { v.Topics.Put(healthy) })
	r.expect(0, batchOf("repaired"), [3]int64{0, 0, 1})
}

func TestKnownGapsAreBounded(t *testing.T) {
	var known knownGaps
	for offset := range int64(2 * maxKnownGaps) {
		known.extend(gapStart{offset: offset}, offset+5)
		if end := known.endOf(gapStart{offset: offset}); end != offset+5 || len(known.ends) > maxKnownGaps {
			t.Fatalf("the gap at offset %d ends at %d, and %d gaps are known", offset, end, len(known.ends))
		}
	}
}
