package kafkawire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// storedAt1000 has 100 records that do not compress.
func storedAt1000(t testing.TB, codec int8) Batch {
	rnd := rand.NewChaCha8([32]byte{})
	var records []Record
	for i := range int64(100) {
		value := make([]byte, 50)
		rnd.Read(value)
		records = append(records, Record{TimestampMs: 5000 + i, Payload: slices.Concat([]byte{1, 100}, value, []byte{0})})
	}
	b, err := AppendBatch(nil, codec, records, 7, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	binary.BigEndian.PutUint64(b, 1000)
	return b
}

func TestSelectedRecordsAreTheirBatchs(t *testing.T) {
	consumed := func(b []byte) (all []string) {
		p, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: b}, kgo.DefaultDecompressor(), nil)
		if p.Err != nil {
			t.Fatal(p.Err)
		}
		for _, r := range p.Records {
			all = append(all, fmt.Sprint(r.Offset, r.Timestamp, r.Value))
		}
		return all
	}
	for codec := range int8(5) {
		b, wanted := storedAt1000(t, codec), []Offsets{{1003, 1010}, {1050, 1052}, {1099, 1100}}
		all, cut := consumed(b), Batch(AppendSelected([]byte("x"), b, wanted)[1:])
		if !slices.Equal(consumed(cut), slices.Concat(all[3:10], all[50:52], all[99:])) || len(cut) > 700 || !slices.Equal(cut.Occupied(), wanted) {
			t.Errorf("codec %d: %d bytes with %v", codec, len(cut), cut.Occupied())
		}
		if !bytes.Equal(AppendSelected(nil, b, b.Occupied()), b) {
			t.Errorf("codec %d: all records are not the batch itself", codec)
		}
	}
}

func FuzzAppendSelected(f *testing.F) {
	for codec := range int8(5) {
		f.Add([]byte(storedAt1000(f, codec)), uint8(3), uint8(9))
	}
	f.Fuzz(func(t *testing.T, raw []byte, skip, n uint8) {
		b, _, err := ParseBatch(raw)
		if err != nil {
			return
		}
		b.Occupied()
		first := b.BaseOffset() + int64(skip)
		cut, rest, err := ParseBatch(AppendSelected(nil, b, []Offsets{{first, first + int64(n)}}))
		if err != nil || len(rest) > 0 || !bytes.Equal(cut, b) && (len(cut) >= len(b) || !cut.ChecksumOK() || cut.Count() > int32(n) || cut.Offsets() != b.Offsets()) {
			t.Fatalf("%d of %d bytes: %v", len(cut), len(b), err)
		}
	})
}

// A subscription or an assignment has no more topics than its bytes can name.
func FuzzConsumerProtocol(f *testing.F) {
	f.Add((&kmsg.ConsumerMemberMetadata{Version: 3, Topics: []string{"a"}, OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "a", Partitions: []int32{1}}}}).AppendTo(nil))
	f.Add((&kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "a", Partitions: []int32{1}}}}).AppendTo(nil))
	f.Add(append([]byte{0, 0, 0, 0, 0, 90}, make([]byte, 100)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, _ := ReadSubscription(b)
		a, _ := ReadAssignment(b)
		if 2*len(s.Topics) > len(b) || 6*len(a.Topics) > len(b) {
			t.Fatalf("%d and %d topics in %d bytes", len(s.Topics), len(a.Topics), len(b))
		}
	})
}
