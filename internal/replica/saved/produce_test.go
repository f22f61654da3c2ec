package saved

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/sys/finding"
	"lockstep/kafkawire"
)

// cluster is a partition that checks producers' sequences as Kafka does.
type cluster struct {
	t         *testing.T
	values    string
	sequences []int32 // the next one, by producer
	most      int32   // records in a batch
	loseAfter int     // the response is lost once the partition has so many records
}

func newCluster(t *testing.T) *cluster { return &cluster{t: t, most: 100} }

func (c *cluster) Partitions(context.Context, string) (int32, error) { return 1, nil }

func (c *cluster) ProducerID(context.Context) (int64, error) {
	c.sequences = append(c.sequences, 0)
	return int64(len(c.sequences) - 1), nil
}

func (c *cluster) Produce(_ context.Context, _ string, _ int32, raw []byte) error {
	b := kafkawire.Batch(raw)
	switch next := &c.sequences[b.ProducerID()]; {
	case b.Count() > c.most:
		return kerr.MessageTooLarge
	case b.BaseSequence()+b.Count() == *next:
		return nil
	case b.BaseSequence() != *next:
		return kerr.OutOfOrderSequenceNumber
	default:
		*next += b.Count()
	}

	err := kafkawire.VisitRecords(b, 1<<20, func(r kafkawire.Record) bool {
		if want := recordOf(rune(r.Value[0])); r.TimestampMs != want.TimestampMs || !bytes.Equal(r.Payload, want.Payload) {
			c.t.Errorf("got %+v, want %+v", r, want)
		}
		c.values += string(r.Value)
		return true
	})
	if len(c.values) == c.loseAfter {
		return errDown
	}
	return err
}

func TestAnInterruptedCommandRepeatsNoRecord(t *testing.T) {
	for _, after := range []int{3, 6, 7} {
		s := newScene(t, "!abcd !efg", "").mustSave(SaveFew)
		c := newCluster(t)
		c.most, c.loseAfter = 3, after
		first, err := s.store.Produce(t.Context(), c, "orders", "orders")
		if err == nil {
			t.Fatal("a lost response counts as a success")
		}

		s.restart()
		c.most = 100
		second, err := s.store.Produce(t.Context(), c, "orders", "orders")
		if err != nil || c.values != "abcdefg" || first.Records+second.Records != 7 {
			t.Errorf("interrupted after %d: %q, %+v, %+v, %v", after, c.values, first, second, err)
		}
	}
}

// twoTopics is a cluster whose topic "orders" acknowledges nothing.
type twoTopics struct{ *cluster }

func (c twoTopics) Produce(ctx context.Context, topic string, partition int32, raw []byte) error {
	if topic == "orders" {
		return errDown
	}
	return c.cluster.Produce(ctx, topic, partition, raw)
}

func TestAnInterruptedBatchGoesToTheTopicThatIsNamed(t *testing.T) {
	s := newScene(t, "!ab", "").mustSave(SaveFew)
	c := twoTopics{newCluster(t)}
	if _, err := s.store.Produce(t.Context(), c, "orders", "orders"); err == nil {
		t.Fatal("a lost response counts as a success")
	}

	if _, err := s.store.Produce(t.Context(), c, "orders", "late"); err != nil || c.values != "ab" {
		t.Errorf("the other topic has %q: %v", c.values, err)
	}
}

func TestARefusedRecordStaysSaved(t *testing.T) {
	s := newScene(t, "!ab", "").mustSave(SaveFew)
	c := newCluster(t)
	c.most = 0
	if _, err := s.store.Produce(t.Context(), c, "orders", "orders"); !strings.Contains(fmt.Sprint(err), "MESSAGE_TOO_LARGE") {
		t.Error(err)
	}
	s.wantSaved("ab")
}

func TestAnOpenTransactionStaysUntilItIsDiscarded(t *testing.T) {
	s := newScene(t, "(ab !c", "").mustSave(SaveFew)
	c := newCluster(t)
	for _, want := range []Result{{1, 2}, {0, 2}} {
		if got, err := s.store.Produce(t.Context(), c, "orders", "orders"); got != want || err != nil || c.values != "c" {
			t.Errorf("%+v, %v, %q; want %+v", got, err, c.values, want)
		}
	}

	if n, err := s.store.Discard("orders"); n != 2 || err != nil {
		t.Error(n, err)
	}
	s.wantSaved("")
}

func TestDamagedFilesAreNamedAndKept(t *testing.T) {
	for file, want := range map[string]string{logFile: "has changed since", metaFile: "cannot read 1 folders"} {
		s := newScene(t, "!a !b", "").mustSave(SaveFew)
		path := s.store.path(s.store.List()[0].ID, file)
		if err := os.Truncate(path, int64(len(s.local.batches[0]))); err != nil {
			t.Fatal(err)
		}

		s.restart()
		_, err := s.store.Produce(t.Context(), newCluster(t), "orders", "orders")
		_, warnings := finding.Messages(s.store.Findings())
		if _, gone := os.Stat(path); gone != nil || !strings.Contains(fmt.Sprint(err, warnings), want) {
			t.Error(file, gone, err, warnings)
		}
	}
}

func FuzzSavedBatches(f *testing.F) {
	f.Add([]byte(slices.Concat(logOf(f, "!a (b + (c - (d").batches...)))
	f.Fuzz(func(t *testing.T, file []byte) {
		_ = eachCommitted(bytes.NewReader(file), int64(len(file)), func(b kafkawire.Batch) error {
			if b.IsControl() || !bytes.Contains(file, b) {
				t.Errorf("got %x", b)
			}
			return nil
		})
	})
}

func FuzzSavedEntry(f *testing.F) {
	f.Add([]byte(`{"topic":"t","records":2,"produced":1,"in_doubt":{"count":1}}`))
	f.Add([]byte(`{"topic":"t","records":2,"produced":3}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if e, err := decodeEntry(raw); err == nil && e.Records-e.Produced < 0 {
			t.Errorf("accepted %+v", e)
		}
	})
}
