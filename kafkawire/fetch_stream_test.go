package kafkawire

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// plainFetchResponse returns an answer with records of one partition.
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

func TestPatchFetchHead(t *testing.T) {
	records := bytes.Repeat([]byte("records"), 3000)
	for version := int16(fetchMin); version <= fetchMax; version++ {
		for _, topic := range []string{"t", strings.Repeat("n", 249)} {
			resp := plainFetchResponse(version, topic, records)
			body := resp.AppendTo(nil)
			if PatchFetchHead(version, len(body), body[:400], 0, 0) == nil {
				t.Fatalf("v%d: a plain answer is refused", version)
			}
			resp.Topics[0].Partitions[0].PreferredReadReplica = -1
			if !bytes.Equal(body, resp.AppendTo(nil)) {
				t.Errorf("v%d: more was changed than the preferred replica", version)
			}
		}
		for name, spoil := range map[string]func(*kmsg.FetchResponse){
			"error of the whole": func(r *kmsg.FetchResponse) { r.ErrorCode = 70 },
			"session":            func(r *kmsg.FetchResponse) { r.SessionID = 9 },
			"no topic":           func(r *kmsg.FetchResponse) { r.Topics = nil },
			"two topics":         func(r *kmsg.FetchResponse) { r.Topics = append(r.Topics, r.Topics[0]) },
			"no partition":       func(r *kmsg.FetchResponse) { r.Topics[0].Partitions = nil },
			"two partitions":     func(r *kmsg.FetchResponse) { p := &r.Topics[0].Partitions; *p = append(*p, (*p)[0]) },
			"error":              func(r *kmsg.FetchResponse) { r.Topics[0].Partitions[0].ErrorCode = 1 },
			"no records":         func(r *kmsg.FetchResponse) { r.Topics[0].Partitions[0].RecordBatches = nil },
			"aborted transaction": func(r *kmsg.FetchResponse) {
				p := &r.Topics[0].Partitions[0]
				p.AbortedTransactions = make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, 1)
			},
			"the leader's time": func(r *kmsg.FetchResponse) { r.Topics[0].Partitions[0].RecordBatches = stampedBatch(t) },
			"current leader":    func(r *kmsg.FetchResponse) { r.Topics[0].Partitions[0].CurrentLeader.LeaderID = 2 },
		} {
			resp := plainFetchResponse(version, "t", records)
			spoil(resp)
			if there := version >= 12 || name != "current leader"; !there || version < 7 && (name == "session" || name == "error of the whole") {
				continue
			}
			body := resp.AppendTo(nil)
			before := bytes.Clone(body)
			if PatchFetchHead(version, len(body), body[:min(len(body), 400)], 0, 0) != nil || !bytes.Equal(body, before) {
				t.Errorf("v%d: %s: taken, or changed", version, name)
			}
		}
		body := plainFetchResponse(version, "t", records).AppendTo(nil)
		for n := range 40 { // the head is incomplete
			if PatchFetchHead(version, len(body), bytes.Clone(body[:n]), 0, 0) != nil {
				t.Errorf("v%d: taken by its first %d bytes", version, n)
			}
		}
		if PatchFetchHead(version, len(body)+1, body[:400], 0, 0) != nil || PatchFetchHead(version, len(body)-1, body[:400], 0, 0) != nil {
			t.Errorf("v%d: taken with another length", version)
		}
	}
}

// FuzzFetchHead checks answers that are accepted by their head. If the whole is valid,
// WalkFetchResponse must find nothing else in it and make the same changes.
func FuzzFetchHead(f *testing.F) {
	for v := int16(fetchMin); v <= fetchMax; v++ {
		f.Add(v, 100, plainFetchResponse(v, "topic", make([]byte, 300)).AppendTo(nil))
		f.Add(v, 100, plainFetchResponse(v, "topic", batchesOfEpoch(7)).AppendTo(nil))
		f.Add(v, 100, plainFetchResponse(v, "", nil).AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, version int16, cut int, body []byte) {
		cut = min(max(cut, 0), len(body))
		walked, before := bytes.Clone(body), bytes.Clone(body)
		epochs := PatchFetchHead(version, len(body), body[:cut], 0, 0)
		if epochs == nil {
			if !bytes.Equal(body, before) {
				t.Fatal("refused, and changed")
			}
			return
		}
		epochs.Clear(body[cut:])
		parts := 0
		info, err := WalkFetchResponse(version, walked, func(p *FetchResponsePartition) {
			parts++
			// The head does not tell whether later batches have the leader's time.
			end := len(body)
			if version >= 12 {
				end -= 3
			}
			ShowAppendTime(body[end-len(p.Records) : end])
			if p.ErrorCode() != 0 || p.Records == nil {
				t.Errorf("code %d, %d bytes of records", p.ErrorCode(), len(p.Records))
			}
			p.SetPreferredReadReplica(-1)
		})
		if err != nil {
			if version < 12 { // from version 12 on, the bytes after the records may be no tagged fields
				t.Fatal(err)
			}
			return
		}
		if parts != 1 || info.Tagged || info.ErrorCode != 0 || info.SessionID != 0 || !bytes.Equal(body, walked) {
			t.Errorf("%d partitions, %+v", parts, info)
		}
	})
}

func batchesOfEpoch(epoch int32) (records []byte) {
	for _, size := range []int{3, 300, 0, 9} {
		b := kmsg.RecordBatch{FirstOffset: -1, Length: int32(49 + size), PartitionLeaderEpoch: epoch, Magic: 2, Records: bytes.Repeat([]byte{0xff}, size)}
		records = b.AppendTo(records)
	}
	return records
}

func TestEpochsAreClearedInPiecesOfAnySize(t *testing.T) {
	want := batchesOfEpoch(0)
	for size := 1; size < len(want); size++ {
		got := batchesOfEpoch(-1)
		epochs := clearEpochs(got[:offMagic+1])
		for piece := range slices.Chunk(got[offMagic+1:], size) {
			if !epochs.Skip(int64(len(piece))) {
				epochs.Clear(piece)
			}
		}
		if !bytes.Equal(got, want) {
			t.Fatalf("in pieces of %d bytes: %x", size, got)
		}
	}
}
