package kafkawire

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func randomFetch(rng *rand.Rand, version int16) *kmsg.FetchRequest {
	req := randomRequest(rng, keyFetch, version).(*kmsg.FetchRequest)
	req.ReplicaID = -1
	return req
}

// Random requests of every version are patched, and compared with the same changes by kmsg.
func TestPatchFetchRequest(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	for version := int16(fetchMin); version <= LastFetchByName; version++ {
		for range 100 {
			req := randomFetch(rng, version)
			body := req.AppendTo(nil)
			var seen, want []string
			info, err := PatchFetchRequest(version, body, func(p FetchPartition) {
				seen = append(seen, fmt.Sprintf("%s %d %d", p.Topic, p.Partition, p.FetchOffset))
			})
			if err != nil {
				t.Fatalf("version %d: %v", version, err)
			}
			session, epoch, rack := req.SessionID, req.SessionEpoch, req.Rack
			if version < 7 {
				session, epoch = 0, -1
			}
			if version < 11 {
				rack = ""
			}
			req.SessionID, req.SessionEpoch = 0, -1
			for i := range req.Topics {
				for j := range req.Topics[i].Partitions {
					p := &req.Topics[i].Partitions[j]
					p.CurrentLeaderEpoch, p.LastFetchedEpoch = -1, -1
					want = append(want, fmt.Sprintf("%s %d %d", req.Topics[i].Topic, p.Partition, p.FetchOffset))
				}
			}
			if !bytes.Equal(body, req.AppendTo(nil)) {
				t.Fatalf("version %d: patched\n%x, want\n%x", version, body, req.AppendTo(nil))
			}
			if !slices.Equal(seen, want) {
				t.Errorf("version %d: visited %v, want %v", version, seen, want)
			}
			got := FetchRequest{req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.IsolationLevel == 1, session, epoch, []byte(rack), info.Tagged}
			if info.Tagged && version < 12 {
				t.Errorf("version %d has no tagged fields", version)
			}
			if info.Rack == nil {
				info.Rack = []byte{}
			}
			if !reflect.DeepEqual(info, got) {
				t.Errorf("version %d: got %+v, want %+v", version, info, got)
			}
		}
	}
}

func TestPatchFetchRequestRefuses(t *testing.T) {
	rng := rand.New(rand.NewPCG(7, 8))
	for _, version := range []int16{-1, 3, 13, 1<<15 - 1} {
		if _, err := PatchFetchRequest(version, nil, noVisit); !errors.Is(err, ErrUnsupportedVersion) {
			t.Errorf("version %d: %v", version, err)
		}
	}
	for version := int16(fetchMin); version <= LastFetchByName; version++ {
		req := randomFetch(rng, version)
		for _, replica := range []int32{0, 1, -2} {
			req.ReplicaID = replica
			if _, err := PatchFetchRequest(version, req.AppendTo(nil), noVisit); !errors.Is(err, ErrFollowerFetch) {
				t.Errorf("version %d, replica %d: %v", version, replica, err)
			}
		}
		req.ReplicaID = -1
		body := req.AppendTo(nil)
		for cut := range body {
			if _, err := PatchFetchRequest(version, body[:cut:cut], noVisit); !errors.Is(err, ErrMalformed) {
				t.Fatalf("version %d cut at %d of %d: %v", version, cut, len(body), err)
			}
		}
		if _, err := PatchFetchRequest(version, append(body, 0), noVisit); err != nil {
			t.Errorf("version %d with a byte after the end: %v", version, err)
		}
	}
	// The length of the topics' array is null, −2, and above the remaining bytes.
	head := make([]byte, 17)
	copy(head, []byte{0xff, 0xff, 0xff, 0xff})
	for _, n := range []string{"\xff\xff\xff\xff", "\xff\xff\xff\xfe", "\x7f\xff\xff\xff"} {
		if _, err := PatchFetchRequest(4, append(slices.Clone(head), n...), noVisit); !errors.Is(err, ErrMalformed) {
			t.Errorf("%x topics: %v", n, err)
		}
	}
}

// Each limit is set in random requests of every version, and compared with the same change by kmsg.
func TestSetFetchLimits(t *testing.T) {
	rng := rand.New(rand.NewPCG(21, 22))
	for version := int16(fetchMin); version <= LastFetchByName; version++ {
		for _, limit := range []int32{0, 1, -1, 0x01020304, 1<<31 - 1} {
			req := randomFetch(rng, version)
			body := req.AppendTo(nil)

			SetFetchMaxWait(body, limit)
			req.MaxWaitMillis = limit
			if want := req.AppendTo(nil); !bytes.Equal(body, want) {
				t.Fatalf("version %d with max_wait_ms %d:\n%x, want\n%x", version, limit, body, want)
			}

			SetFetchMaxBytes(body, limit)
			req.MaxBytes = limit
			if want := req.AppendTo(nil); !bytes.Equal(body, want) {
				t.Fatalf("version %d with max_bytes %d:\n%x, want\n%x", version, limit, body, want)
			}
		}
	}
}

func TestSetFetchLimitsLeavesAShortBodyUnchanged(t *testing.T) {
	for name, c := range map[string]struct {
		set func([]byte, int32)
		end int // of the field
	}{
		"max_wait_ms": {SetFetchMaxWait, 8},
		"max_bytes":   {SetFetchMaxBytes, 16},
	} {
		for size := range c.end + 1 {
			buf := make([]byte, c.end)
			c.set(buf[:size], -1)
			changed := bytes.Contains(buf, []byte{0xff})
			if changed != (size == c.end) {
				t.Errorf("%s in a body of %d bytes: %x", name, size, buf)
			}
		}
	}
}

func noVisit(FetchPartition) {}

func randomFetchResponse(rng *rand.Rand, version int16) *kmsg.FetchResponse {
	resp := kmsg.NewPtrFetchResponse()
	fillRandom(rng, reflect.ValueOf(resp).Elem())
	resp.Version = version
	return resp
}

// Random responses of every version are read and changed, and compared with the same by
// kmsg.
func TestWalkFetchResponse(t *testing.T) {
	rng := rand.New(rand.NewPCG(9, 10))
	for version := int16(fetchMin); version <= LastFetchByName; version++ {
		for range 100 {
			resp := randomFetchResponse(rng, version)
			body := resp.AppendTo(nil)
			// The fields that this version has, as kmsg reads them.
			want := kmsg.NewPtrFetchResponse()
			want.Version = version
			if err := want.ReadFrom(bytes.Clone(body)); err != nil {
				t.Fatal(err)
			}
			var parts []*kmsg.FetchResponseTopicPartition
			var topics []string
			for i := range want.Topics {
				for j := range want.Topics[i].Partitions {
					parts = append(parts, &want.Topics[i].Partitions[j])
					topics = append(topics, want.Topics[i].Topic)
				}
			}
			next := 0
			info, err := WalkFetchResponse(version, body, func(p *FetchResponsePartition) {
				w := parts[next]
				if string(p.Topic) != topics[next] || p.Partition != w.Partition || p.ErrorCode() != w.ErrorCode ||
					p.PreferredReadReplica() != w.PreferredReadReplica ||
					!bytes.Equal(p.Records, w.RecordBatches) || (p.Records == nil) != (w.RecordBatches == nil) {
					t.Errorf("version %d: partition %d: got %+v, want %+v", version, next, p, w)
				}
				p.SetErrorCode(78)
				p.SetPreferredReadReplica(3)
				w.ErrorCode, w.PreferredReadReplica = 78, 3 // kmsg omits what the version does not have
				next++
			})
			if err != nil || next != len(parts) {
				t.Fatalf("version %d: %d of %d partitions, %v", version, next, len(parts), err)
			}
			if info.ErrorCode != want.ErrorCode || info.SessionID != want.SessionID {
				t.Errorf("version %d: got %+v", version, info)
			}
			if !bytes.Equal(body, want.AppendTo(nil)) {
				t.Errorf("version %d: patched\n%x, want\n%x", version, body, want.AppendTo(nil))
			}
		}
	}
}

// A tagged field is put in each possible place.
func TestWalkFetchResponseTagged(t *testing.T) {
	build := func(edit func(*kmsg.FetchResponse, *kmsg.FetchResponseTopic, *kmsg.FetchResponseTopicPartition)) []byte {
		resp := kmsg.NewPtrFetchResponse()
		resp.Version = 12
		resp.Topics = []kmsg.FetchResponseTopic{kmsg.NewFetchResponseTopic()}
		resp.Topics[0].Partitions = []kmsg.FetchResponseTopicPartition{kmsg.NewFetchResponseTopicPartition()}
		edit(resp, &resp.Topics[0], &resp.Topics[0].Partitions[0])
		return resp.AppendTo(nil)
	}
	for name, body := range map[string][]byte{
		"none": build(func(*kmsg.FetchResponse, *kmsg.FetchResponseTopic, *kmsg.FetchResponseTopicPartition) {}),
		"current leader": build(func(_ *kmsg.FetchResponse, _ *kmsg.FetchResponseTopic, p *kmsg.FetchResponseTopicPartition) {
			p.CurrentLeader.LeaderID = 1
		}),
		"diverging epoch": build(func(_ *kmsg.FetchResponse, _ *kmsg.FetchResponseTopic, p *kmsg.FetchResponseTopicPartition) {
			p.DivergingEpoch.Epoch = 1
		}),
		"topic": build(func(_ *kmsg.FetchResponse, x *kmsg.FetchResponseTopic, _ *kmsg.FetchResponseTopicPartition) {
			x.UnknownTags.Set(9, nil)
		}),
		"response": build(func(r *kmsg.FetchResponse, _ *kmsg.FetchResponseTopic, _ *kmsg.FetchResponseTopicPartition) {
			r.UnknownTags.Set(9, nil)
		}),
	} {
		info, err := WalkFetchResponse(12, body, func(*FetchResponsePartition) {})
		if err != nil || info.Tagged != (name != "none") {
			t.Errorf("%s: tagged is %t, %v", name, info.Tagged, err)
		}
	}
}

func TestWalkFetchResponseRefuses(t *testing.T) {
	rng := rand.New(rand.NewPCG(11, 12))
	visit := func(p *FetchResponsePartition) {}
	for _, version := range []int16{-1, 3, 13} {
		if _, err := WalkFetchResponse(version, nil, visit); !errors.Is(err, ErrUnsupportedVersion) {
			t.Errorf("version %d: %v", version, err)
		}
	}
	for version := int16(fetchMin); version <= LastFetchByName; version++ {
		body := randomFetchResponse(rng, version).AppendTo(nil)
		for cut := range body {
			if _, err := WalkFetchResponse(version, body[:cut:cut], visit); !errors.Is(err, ErrMalformed) {
				t.Fatalf("version %d cut at %d of %d: %v", version, cut, len(body), err)
			}
		}
		if _, err := WalkFetchResponse(version, append(body, 0), visit); !errors.Is(err, ErrMalformed) {
			t.Errorf("version %d with a byte after the end: %v", version, err)
		}
	}
}
