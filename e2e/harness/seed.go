//go:build e2e

package harness

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// OldTopic is a topic as years of use leave it. Its partitions have the same offsets.
type OldTopic struct {
	Name       string
	Partitions int32
	Start      int64    // the log start offset
	Batches    int      // in each partition; without any, the log is empty at Start
	Records    int      // in each batch; each has a key of its own
	ValueBytes int      // random ones
	Compacted  bool     // sets cleanup.policy
	Gap        int64    // offsets without a record before each batch, as the cleaner leaves them
	Config     []string // names and values
}

// End is the log end offset of each partition.
func (o OldTopic) End() int64 {
	return o.Start + int64(o.Batches)*(o.Gap+int64(o.Records))
}

// Seed gives a running Kafka broker topics, and returns when it serves them. Kafka loads the files
// that it finds when it creates a topic. They are written without the code that is under test.
func (b *Broker) Seed(t *testing.T, topics ...OldTopic) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	for _, o := range topics {
		if err := b.seed(ctx, o); err != nil {
			t.Fatalf("seed %s: %v", o.Name, err)
		}
	}
}

func (b *Broker) seed(ctx context.Context, o OldTopic) error {
	for p := range o.Partitions {
		if err := o.WriteLog(filepath.Join(b.DataDir(), fmt.Sprintf("%s-%d", o.Name, p))); err != nil {
			return err
		}
	}
	if err := o.create(ctx, b.Addr()); err != nil {
		return err
	}

	for p := range o.Partitions {
		err := WaitUntil(ctx, 20*time.Millisecond, func(ctx context.Context) error {
			end, err := EndOffset(ctx, b.Addr(), o.Name, p)
			if err == nil && end != o.End() {
				return fmt.Errorf("partition %d ends at %d, want %d", p, end, o.End())
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (o OldTopic) create(ctx context.Context, addr string) error {
	config := slices.Clone(o.Config)
	if o.Compacted {
		config = append(config, "cleanup.policy", "compact")
	}

	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(4)
	req.Topics = append(req.Topics, NewTopic(o.Name, o.Partitions, config...))
	resp, err := RawCall[*kmsg.CreateTopicsResponse](ctx, addr, req)
	if err == nil && (len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != 0) {
		return errors.New(TopicError(resp.Topics))
	}
	return err
}

// WriteLog writes a partition's folder. The log begins where the name of its first segment says.
func (o OldTopic) WriteLog(dir string) error {
	const segmentBytes = 128 << 20
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}

	var segment []byte
	base, end := o.Start, o.Start
	write := func() error { return os.WriteFile(filepath.Join(dir, fmt.Sprintf("%020d.log", base)), segment, 0o644) }

	for range o.Batches {
		first := end + o.Gap
		end = first + int64(o.Records)
		if end-base > math.MaxInt32 || len(segment) > segmentBytes {
			if err := write(); err != nil {
				return err
			}
			base, segment = first, segment[:0]
		}
		segment = append(segment, o.batchAt(first)...)
	}
	return write()
}

func (o OldTopic) batchAt(offset int64) []byte {
	var records []byte
	value := make([]byte, o.ValueBytes)
	for i := range o.Records {
		_, _ = rand.Read(value) // never fails (crypto/rand)
		r := kmsg.Record{OffsetDelta: int32(i), Key: fmt.Appendf(nil, "%016d", offset+int64(i)), Value: value}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		records = r.AppendTo(records)
	}

	now := time.Now().UnixMilli()
	return FixedBatch().Fixed(func(b *kmsg.RecordBatch) {
		b.FirstOffset, b.PartitionLeaderEpoch = offset, 0
		b.FirstTimestamp, b.MaxTimestamp = now, now
		b.Records, b.NumRecords, b.LastOffsetDelta = records, int32(o.Records), int32(o.Records-1)
	})
}
