package kafkawire

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFetchSessionOf(t *testing.T) {
	for version := int16(fetchMin); version <= fetchMax; version++ {
		req := &kmsg.FetchRequest{Version: version, ReplicaID: -1, MaxBytes: 9, SessionID: 77, SessionEpoch: 5}
		want := [2]int32{77, 5}
		if version < fetchSessionMin {
			req.Topics, want = []kmsg.FetchRequestTopic{{Topic: "longer than a session"}}, [2]int32{0, -1}
		}
		body := req.AppendTo(nil)
		if id, epoch := FetchSessionOf(version, body); [2]int32{id, epoch} != want {
			t.Errorf("version %d: session %d, epoch %d", version, id, epoch)
		}
		req.ReplicaID = 3
		all := [][]byte{nil, body[:20]}
		if version < fetchWithoutReplicaID {
			all = append(all, body[:24], req.AppendTo(nil))
		}
		for _, refused := range all {
			if id, epoch := FetchSessionOf(version, refused); id != 0 || epoch != -1 {
				t.Errorf("version %d: session %d, epoch %d in %x", version, id, epoch, refused)
			}
		}
	}
}

// wideFetchResponse has so many topics and partitions that their numbers may take two bytes.
func wideFetchResponse(version int16, topics, partitions int) *kmsg.FetchResponse {
	resp := &kmsg.FetchResponse{Version: version}
	for i := range topics {
		t := kmsg.FetchResponseTopic{Topic: strconv.Itoa(i)}
		for n := range int32(partitions) {
			p := kmsg.NewFetchResponseTopicPartition()
			p.Partition = n
			t.Partitions = append(t.Partitions, p)
		}
		resp.Topics = append(resp.Topics, t)
	}
	return resp
}

// checkInSession keeps the partitions whose bit of mask is set, and compares that with kmsg's result.
func checkInSession(t *testing.T, version int16, body []byte, mask uint64) {
	before := bytes.Clone(body)
	var seen []FetchOutcome
	short, err := FetchResponseInSession(version, body, 77, func(o FetchOutcome) bool {
		o.Topic = append([]byte{}, o.Topic...)
		seen = append(seen, o)
		return mask>>(len(seen)%64)&1 == 1
	})
	if err != nil {
		if !bytes.Equal(body, before) || !errors.Is(err, ErrMalformed) && !errors.Is(err, ErrUnsupportedVersion) {
			t.Errorf("changed, or another error: %v", err)
		}
		return
	}
	if &short[0] != &body[0] {
		t.Error("the response has moved")
	}
	want, got := &kmsg.FetchResponse{Version: version}, &kmsg.FetchResponse{Version: version}
	if ReadResponse(want, before) != nil { // it reads into tagged fields, which the walk passes over
		return
	}
	if err := got.ReadFrom(short); err != nil {
		t.Fatal(err)
	}
	want.SessionID = 77
	n, shortened := 0, len(short) < len(before)
	for i := range want.Topics {
		topic := &want.Topics[i]
		topic.Partitions = slices.DeleteFunc(topic.Partitions, func(p kmsg.FetchResponseTopicPartition) bool {
			o := FetchOutcome{append([]byte{}, topic.Topic...), p.Partition, p.ErrorCode, p.HighWatermark, p.LastStableOffset,
				p.LogStartOffset, p.PreferredReadReplica, len(p.RecordBatches) > 0}
			if !reflect.DeepEqual(seen[n], o) {
				t.Errorf("asked about %+v, want %+v", seen[n], o)
			}
			n++
			return shortened && mask>>(n%64)&1 == 0
		})
	}
	want.Topics = slices.DeleteFunc(want.Topics, func(t kmsg.FetchResponseTopic) bool { return shortened && len(t.Partitions) == 0 })
	if a, b := got.AppendTo(nil), want.AppendTo(nil); !bytes.Equal(a, b) || n != len(seen) {
		t.Errorf("version %d, asked about %d of %d partitions:\n%x, want\n%x", version, len(seen), n, a, b)
	}
}

func TestFetchResponseInSession(t *testing.T) {
	rng := rand.New(rand.NewPCG(21, 22))
	for version := int16(fetchSessionMin); version <= fetchMax; version++ {
		for range 100 {
			checkInSession(t, version, randomFetchResponse(rng, version).AppendTo(nil), rng.Uint64())
		}
		for _, mask := range []uint64{0, 1, rng.Uint64(), 1<<64 - 1} {
			checkInSession(t, version, wideFetchResponse(version, 200, 1).AppendTo(nil), mask)
			checkInSession(t, version, wideFetchResponse(version, 2, 200).AppendTo(nil), mask)
		}
	}
}

// Records are moved only if that saves a noticeable part of the response.
func TestLargeFetchResponseIsNotMoved(t *testing.T) {
	for records, left := range map[int]int{1000: 1, 1 << 20: 6} {
		resp := wideFetchResponse(12, 1, 6)
		resp.Topics[0].Partitions[5].RecordBatches = make([]byte, records)
		short, err := FetchResponseInSession(12, resp.AppendTo(nil), 77, func(o FetchOutcome) bool { return o.HasRecords })
		if err != nil || resp.ReadFrom(short) != nil || len(resp.Topics[0].Partitions) != left || resp.SessionID != 77 {
			t.Errorf("with %d bytes of records: %d partitions, session %d, %v", records, len(resp.Topics[0].Partitions), resp.SessionID, err)
		}
	}
}

// FuzzFetchInSession checks whole responses.
func FuzzFetchInSession(f *testing.F) {
	rng := rand.New(rand.NewPCG(23, 24))
	for v := int16(fetchSessionMin); v <= fetchMax; v++ {
		f.Add(v, randomFetchResponse(rng, v).AppendTo(nil), rng.Uint64())
		one := wideFetchResponse(v, 1, 1)
		one.Topics[0].Partitions[0].HighWatermark, one.Topics[0].Partitions[0].RecordBatches = 9, plainBatch(2)
		f.Add(v, one.AppendTo(nil), uint64(0))
	}
	f.Fuzz(func(t *testing.T, version int16, body []byte, mask uint64) {
		FetchSessionOf(version, body)
		checkInSession(t, version, bytes.Clone(body), mask)
	})
}
