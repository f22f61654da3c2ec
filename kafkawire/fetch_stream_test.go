package kafkawire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// plainFetchResponse returns a response with records of one partition.
func plainFetchResponse(version int16, topic string, records []byte) *kmsg.FetchResponse {
	resp := kmsg.NewPtrFetchResponse()
	resp.Version, resp.ThrottleMillis = version, 3
	p := kmsg.NewFetchResponseTopicPartition()
	p.Partition, p.HighWatermark, p.LastStableOffset, p.LogStartOffset = 7, 90, 90, 1
	p.PreferredReadReplica, p.RecordBatches = 2, records
	t := kmsg.NewFetchResponseTopic()
	t.Topic, t.Partitions = topic, []kmsg.FetchResponseTopicPartition{p}
	resp.Topics = []kmsg.FetchResponseTopic{t}
	return resp
}

// pieces returns at most n bytes with each Read.
type pieces struct {
	io.Reader
	n int
}

func (p pieces) Read(b []byte) (int, error) { return p.Reader.Read(b[:min(len(b), p.n)]) }

// passedOn passes a body on in pieces of a size, with epoch 5 and session 77.
func passedOn(t *testing.T, version int16, body []byte, piece int) (out []byte, outcomes []FetchOutcome, err error) {
	var to bytes.Buffer
	from := bytes.NewReader(append(bytes.Clone(body), "next"...))
	err = FetchStream{Version: version, SessionID: 77, Visit: func(p *FetchResponsePartition) int32 {
		outcomes = append(outcomes, patchedOutcome(p))
		return 5
	}}.Pass(&to, pieces{from, piece}, len(body), make([]byte, MinStreamBuffer))
	if from.Len() < len("next") {
		t.Error("it has read beyond the response")
	}
	return to.Bytes(), outcomes, err
}

func patchedOutcome(p *FetchResponsePartition) FetchOutcome {
	p.RaiseLogStart(3)
	p.SetPreferredReadReplica(-1)
	o := p.Outcome()
	o.Topic = bytes.Clone(o.Topic)
	return o
}

// checkStream compares a stream with WalkFetchResponse.
func checkStream(t *testing.T, version int16, body []byte, piece int) {
	t.Helper()
	if !MayStream(version, body) {
		return
	}
	got, outcomes, streamErr := passedOn(t, version, body, piece)
	want, seen := bytes.Clone(body), 0
	info, err := WalkFetchResponse(version, want, func(p *FetchResponsePartition) {
		SetEpochs(p.Records, 5)
		o := patchedOutcome(p)
		if seen < len(outcomes) && !o.HasRecords {
			o.HasRecords = outcomes[seen].HasRecords // aborted transactions count as records
		}
		if streamErr == nil && !reflect.DeepEqual(o, outcomes[seen]) {
			t.Errorf("v%d: partition %d is %+v in the stream, and %+v in the whole", version, seen, outcomes[seen], o)
		}
		seen++
	})
	if err != nil {
		return // a stream may have been passed on by then
	}
	if version >= 7 {
		binary.BigEndian.PutUint32(want[respSessionID:], 77)
	}
	if streamErr != nil || len(got) != len(want) || !info.Tagged && !bytes.Equal(got, want) {
		t.Fatalf("v%d in pieces of %d: %v; the stream is\n%x, the whole\n%x", version, piece, streamErr, got[:min(len(got), 300)], want[:min(len(want), 300)])
	}
}

// mixedFetchResponse has two topics, with all that a partition can hold.
func mixedFetchResponse(t testing.TB, version int16) *kmsg.FetchResponse {
	stamped := stampedBatch(t)
	resp := plainFetchResponse(version, "t", slices.Concat(batchesOfEpoch(7), stamped, batchesOfEpoch(8), stamped[:len(stamped)-1]))
	resp.Topics = append(resp.Topics, plainFetchResponse(version, strings.Repeat("n", 249), bytes.Repeat(batchesOfEpoch(2), 200)).Topics...)
	empty := resp.Topics[0].Partitions[0]
	empty.RecordBatches = nil
	failed, aborted := empty, resp.Topics[0].Partitions[0]
	failed.ErrorCode, aborted.AbortedTransactions = 1, make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, 3000)
	resp.Topics[0].Partitions = append(resp.Topics[0].Partitions, empty, failed, aborted)
	return resp
}

func TestStreamIsLikeTheWhole(t *testing.T) {
	for version := int16(fetchMin); version <= LastFetchByName; version++ {
		body := mixedFetchResponse(t, version).AppendTo(nil)
		if !MayStream(version, body[:10]) {
			t.Fatalf("v%d: refused", version)
		}
		for _, piece := range []int{1, 7, 61, 1000, 1 << 20} {
			checkStream(t, version, body, piece)
		}
		for _, wrong := range [][]byte{body[:len(body)-1], body[:100], append(bytes.Clone(body), 0)} {
			if _, _, err := passedOn(t, version, wrong, 1<<20); !errors.Is(err, ErrMalformed) {
				t.Errorf("v%d with %d of %d bytes: %v", version, len(wrong), len(body), err)
			}
		}
	}
}

func TestStreamHidesWhatIsTheBrokers(t *testing.T) {
	resp := plainFetchResponse(12, "t", nil)
	resp.Topics[0].Partitions[0].CurrentLeader.LeaderID = 2
	out, _, err := passedOn(t, 12, resp.AppendTo(nil), 3)
	got := kmsg.FetchResponse{Version: 12}
	if err := errors.Join(err, got.ReadFrom(out)); err != nil || got.Topics[0].Partitions[0].CurrentLeader.LeaderID != -1 {
		t.Errorf("%+v, %v", got, err)
	}
	for _, spoiled := range []kmsg.FetchResponse{{Version: 7, ErrorCode: kerr.FetchSessionIDNotFound.Code}, {Version: 12, SessionID: 9}} {
		if MayStream(spoiled.Version, spoiled.AppendTo(nil)) {
			t.Errorf("taken: %+v", spoiled)
		}
	}
}

func FuzzFetchStream(f *testing.F) {
	rng := rand.New(rand.NewPCG(49, 5))
	for v := int16(fetchMin); v <= LastFetchByName; v++ {
		f.Add(v, 100, plainFetchResponse(v, "topic", slices.Concat(batchesOfEpoch(7), stampedBatch(f))).AppendTo(nil))
		f.Add(v, 1, randomFetchResponse(rng, v).AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, version int16, piece int, body []byte) {
		checkStream(t, version, body, max(piece, 1))
	})
}

func batchesOfEpoch(epoch int32) (records []byte) {
	for _, size := range []int{3, 300, 0, 9} {
		b := kmsg.RecordBatch{FirstOffset: -1, Length: int32(49 + size), PartitionLeaderEpoch: epoch, Magic: 2, Records: bytes.Repeat([]byte{0xff}, size)}
		records = b.AppendTo(records)
	}
	return records
}

func TestSetEpochs(t *testing.T) {
	got := batchesOfEpoch(-1)
	SetEpochs(got, 4)
	if !bytes.Equal(got, batchesOfEpoch(4)) {
		t.Errorf("%x", got)
	}
}
