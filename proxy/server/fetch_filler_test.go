package server

import (
	"context"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/replica/timesearch"
	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// copyProducer writes the copy of a log with transactions.
const copyProducer = int64(1)<<61 + 1<<60 + 1

// appendBehind writes past the proxy, as the applier does.
func (f *fixture) appendBehind(topic string, batch []byte) {
	f.t.Helper()
	req := produceTo(topic, 0, batch)
	req.SetVersion(9)
	resp, err := roundTrip[*kmsg.ProduceResponse](f.upstream, req)
	if err != nil {
		f.t.Fatal(err)
	}
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 {
		f.t.Fatalf("append to %s: code %d", topic, code)
	}
}

// withFillers writes 300 offsets of filler, a record, and 5 more.
func (f *fixture) withFillers(topic string) {
	f.t.Helper()
	record := kafkawire.Batch(batchOf("kept"))
	f.appendBehind(topic, kafkawire.AppendFiller(nil, 300, copyProducer, 0, 0))
	f.appendBehind(topic, wiretest.WithProducer(record, copyProducer, 0, 300))
	f.appendBehind(topic, kafkawire.AppendFiller(nil, 5, copyProducer, 0, 301))
}

// spans lists offsets and record counts of the batches in records.
func spans(t *testing.T, records []byte) (all [][3]int64) {
	t.Helper()
	for len(records) > 0 {
		b, rest, err := kafkawire.ParseBatch(records)
		if err != nil {
			t.Fatal(err)
		}
		if !b.ChecksumOK() {
			t.Errorf("the batch at %d has a wrong checksum", b.BaseOffset())
		}
		all = append(all, [3]int64{b.BaseOffset(), int64(b.LastOffsetDelta()), int64(b.Count())})
		records = rest
	}
	return all
}

// TestFetchHidesFillers fetches offsets without a record in every version, from led partitions
// alone and together with another one.
func TestFetchHidesFillers(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("kept", 1, map[string]string{"cleanup.policy": "compact,delete"})
	f.createTopic("plain", 1, nil)
	f.createTopic("foreign", 1, nil)
	f.cluster.setLeader("foreign", 0, 2)
	f.withFillers("kept")
	f.withFillers("plain")
	c := f.dial()
	for version := int16(4); version <= 18; version++ {
		for _, parts := range [][]fetchPart{
			{{name: "kept"}, {name: "plain"}},
			{{name: "foreign"}, {name: "kept"}, {name: "plain"}},
		} {
			resp := do[*kmsg.FetchResponse](c, version, f.withIDs(fetchOf(time.Minute, parts...)))
			kept, plain := resp.Topics[0].Partitions[0], resp.Topics[1].Partitions[0]
			if len(resp.Topics) != len(parts) || kept.ErrorCode != 0 || kept.HighWatermark != 306 {
				t.Errorf("v%d: %d topics, code %d, high watermark %d", version, len(resp.Topics), kept.ErrorCode, kept.HighWatermark)
			}
			if all := spans(t, kept.RecordBatches); !slices.Equal(all, [][3]int64{{300, 0, 1}, {305, 0, 1}}) {
				t.Errorf("v%d with %d partitions: batches %v", version, len(parts), all)
			}
			if _, isMarker := kafkawire.Batch(kept.RecordBatches[len(kept.RecordBatches)-kafkawire.MarkerLen:]).Marker(); !isMarker {
				t.Errorf("v%d: the log does not end in a marker", version)
			}
			if all := spans(t, plain.RecordBatches); len(all) != 3 || all[0][2] != 300 {
				t.Errorf("v%d: a topic that is not compacted was searched: %v", version, all)
			}
		}
	}
}

// With a limit of one byte the broker returns one filler at a time. The client asks for the same offset until it gets a batch.
func TestEveryFetchMakesProgress(t *testing.T) {
	const gapSize = 40
	f := newFixture(t, nil)
	for _, topic := range []string{"first", "second"} {
		f.createTopic(topic, 1, map[string]string{"cleanup.policy": "compact"})
		for offset := range int32(2*gapSize + 1) {
			batch := kafkawire.AppendFiller(nil, 1, copyProducer, 0, offset)
			if offset == gapSize {
				batch = wiretest.WithProducer(batchOf("kept"), copyProducer, 0, offset)
			}
			f.appendBehind(topic, batch)
		}
	}

	c := f.dial()
	for from, want := range map[int64]int64{0: gapSize, 17: gapSize, gapSize + 1: 2 * gapSize} {
		unread := []fetchPart{{name: "first", offset: from}, {name: "second", offset: from}}
		for range 2 * (want - from + 1) {
			got := fetched(do[*kmsg.FetchResponse](c, 11, withLimits(fetchOf(longPoll, unread...), 1<<20, 1)))
			unread = slices.DeleteFunc(unread, func(p fetchPart) bool {
				batches := spans(t, got[partitionKey{p.name, 0}].RecordBatches)
				if batches != nil && !slices.Equal(batches, [][3]int64{{want, 0, 1}}) {
					t.Errorf("%s from offset %d: batches %v", p.name, from, batches)
				}
				return batches != nil
			})
		}
		if len(unread) > 0 {
			t.Errorf("from offset %d: %d partitions have not passed the gap", from, len(unread))
		}
	}
}

// An accepted loss leaves such an end. kafka-go would take a marker for a record, and start again after an empty batch.
func TestEndOfALogWithoutTransactions(t *testing.T) {
	const applier = int64(1)<<61 + 1
	f := newFixture(t, nil)
	f.createTopic("kept", 1, map[string]string{"cleanup.policy": "compact"})
	f.appendBehind("kept", kafkawire.AppendFiller(nil, 5, applier, 0, 0))
	c := f.dial()
	for _, version := range []int16{lastFetchOfKafkaGo, 11} { // in this order, because kafka-go's progress must not hide the end
		want := map[int16][][3]int64{11: {{0, 4, 0}}}[version]
		p := do[*kmsg.FetchResponse](c, version, fetchOf(longPoll, fetchPart{name: "kept"})).Topics[0].Partitions[0]
		if got := spans(t, p.RecordBatches); p.ErrorCode != 0 || !slices.Equal(got, want) {
			t.Errorf("v%d: code %d, batches %v", version, p.ErrorCode, got)
		}
	}
}

// Clients ask for the timestamp 0 to learn the first record's offset and time.
func TestSearchByTimeFindsNoFiller(t *testing.T) {
	f := newFixture(t, func(c *Config) {
		c.SearchByTime = func(ctx context.Context, topic *proxy.Topic, partition int32, ms int64, _ bool) (Found, error) {
			log := timesearch.Log{Topic: topic.Name, Partition: partition, End: 301, Spans: []fsm.Span{{End: 301, Unread: true}}}
			found, err := log.First(ctx, fillerThenRecord{}, ms)
			return Found(found), err
		}
	})
	f.createTopic("kept", 1, map[string]string{"cleanup.policy": "compact"})
	f.withFillers("kept")

	p := do[*kmsg.ListOffsetsResponse](f.dial(), 7, listOffsetsOf("kept", 0, 0)).Topics[0].Partitions[0]
	if p.ErrorCode != 0 || p.Offset != 300 || p.Timestamp <= 1 {
		t.Errorf("%+v", p)
	}
}

// fillerThenRecord is the beginning of the log of withFillers.
type fillerThenRecord struct{}

func (fillerThenRecord) Range(context.Context, string, int32, int64, int64, int32) (batches []byte, start int64, err error) {
	record := batchOf("kept")
	binary.BigEndian.PutUint64(record, 300)
	return append(fillerAt(0, 300), record...), 0, nil
}

// fillerAt is a filler as a broker returns it.
func fillerAt(offset int64, count int32) []byte {
	b := kafkawire.AppendFiller(nil, count, copyProducer, 0, 0)
	binary.BigEndian.PutUint64(b, uint64(offset))
	return b
}

// TestConsumersPassOverFillers has a client read to the end.
func TestConsumersPassOverFillers(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("kept", 1, map[string]string{"cleanup.policy": "compact"})
	f.withFillers("kept")
	f.appendBehind("kept", wiretest.WithProducer(kafkawire.Batch(batchOf("last")), copyProducer, 0, 306))
	cl, err := kgo.NewClient(kgo.SeedBrokers(f.addr), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"kept": {0: kgo.NewOffset().At(0)}}))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	var got []int64
	for len(got) < 2 {
		fetches := cl.PollFetches(t.Context())
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, r.Offset) })
	}
	if len(got) != 2 || got[0] != 300 || got[1] != 306 {
		t.Errorf("consumed offsets %v, want [300 306]", got)
	}
}
