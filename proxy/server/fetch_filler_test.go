package server

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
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

// With a limit of one byte the broker returns one filler at a time, and nothing for the second partition.
func TestEveryResponseMakesProgress(t *testing.T) {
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
	for _, limit := range []int32{1, 200} {
		for from, want := range map[int64]int64{0: gapSize, 17: gapSize, gapSize + 1: 2 * gapSize} {
			req := withLimits(fetchOf(longPoll, fetchPart{name: "first", offset: from}, fetchPart{name: "second", offset: from}), 1<<20, limit)
			got := fetched(do[*kmsg.FetchResponse](c, 11, req))
			first, second := spans(t, got[partitionKey{"first", 0}].RecordBatches), spans(t, got[partitionKey{"second", 0}].RecordBatches)
			if !slices.Equal(first, [][3]int64{{want, 0, 1}}) || limit > 1 && !slices.Equal(second, first) {
				t.Errorf("from offset %d with the limit %d: batches %v and %v", from, limit, first, second)
			}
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
	for version, want := range map[int16][][3]int64{lastFetchOfKafkaGo: nil, 11: {{0, 4, 0}}} {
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

// answerFetch checks the offset that the broker is asked for, and responds with one partition.
func (b *handBroker) answerFetch(up net.Conn, offset int64, p kmsg.FetchResponseTopicPartition) {
	b.t.Helper()
	frame, err := wiretest.ReadResponseFrame(up, 1<<20)
	if err != nil {
		b.t.Fatal(err)
	}
	h, body, _ := kafkawire.ParseRequestHeader(frame)
	req := kmsg.FetchRequest{Version: h.Version}
	if err := req.ReadFrom(body); err != nil || req.Topics[0].Partitions[0].FetchOffset != offset || req.IsolationLevel != kafkawire.ReadCommitted {
		b.t.Fatalf("the broker is asked %+v, want offset %d: %v", req, offset, err)
	}

	resp := &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: "orders", Partitions: []kmsg.FetchResponseTopicPartition{p}}}}
	if _, err := up.Write(kafkawire.AppendResponse(nil, h.Key, h.Version, h.CorrelationID, resp)); err != nil {
		b.t.Fatal(err)
	}
}

func TestReadCommittedBehindAGap(t *testing.T) {
	f, b := newHandFixture(t)
	f.cluster.update(func(v *proxy.View) {
		compacted := *v.Topics["orders"]
		compacted.Config = map[string]string{"cleanup.policy": "compact"}
		v.Topics["orders"] = &compacted
	})
	c, req := f.dial(), oneFetch(12)
	req.IsolationLevel = kafkawire.ReadCommitted
	with := func(records []byte) kmsg.FetchResponseTopicPartition {
		p := emptyPartition(0, 0, ends{stable: 50, end: 90})
		p.RecordBatches = records
		return p
	}
	shown := func(corr int32) kmsg.FetchResponseTopicPartition {
		return receive[*kmsg.FetchResponse](c, corr, req).Topics[0].Partitions[0]
	}

	// The broker fails in the middle of the gap.
	corr, up := c.send(req), b.next()
	b.answerFetch(up, 0, with(fillerAt(0, 10)))
	b.answerFetch(up, 10, with(fillerAt(10, 10)))
	b.answerFetch(up, 20, emptyPartition(0, kerr.KafkaStorageError.Code, unknownEnds))
	if p := shown(corr); p.ErrorCode != 0 || len(p.RecordBatches) != 0 {
		t.Errorf("code %d, batches %v", p.ErrorCode, spans(t, p.RecordBatches))
	}

	// The next request continues where that one has ended. The records come with their aborted transactions.
	aborted := with(batchOf("aborted"))
	binary.BigEndian.PutUint64(aborted.RecordBatches, 20)
	aborted.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: 7, FirstOffset: 20}}
	corr = c.send(req)
	b.answerFetch(up, 0, with(fillerAt(0, 10)))
	b.answerFetch(up, 20, aborted)
	if p := shown(corr); len(p.AbortedTransactions) != 1 || !slices.Equal(spans(t, p.RecordBatches), [][3]int64{{20, 0, 1}}) {
		t.Errorf("aborted are %v, of the batches %v", p.AbortedTransactions, spans(t, p.RecordBatches))
	}

	// This consumer's position must reach the last stable offset.
	corr = c.send(req)
	b.answerFetch(up, 0, with(fillerAt(0, 50)))
	if got := spans(t, shown(corr).RecordBatches); !slices.Equal(got, [][3]int64{{49, 0, 1}}) {
		t.Errorf("batches %v", got)
	}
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
