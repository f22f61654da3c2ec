//go:build e2e

package segmentfiles

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/internal/segment/staging"
	"lockstep/kafkawire"
)

const (
	far     = int64(1_000_000_000_000)
	applier = int64(1) << 61
)

// epoch is the time of the first record. Kafka forgets producers after a day.
var epoch = time.Now().Add(-time.Hour).UnixMilli()

// record returns a batch of one record at an offset.
func (k *kafka) record(offset, producer int64, sequence int32, ms int64) kafkawire.Batch {
	payload := []byte("\x02k\x78" + strings.Repeat("v", 60) + "\x00")
	raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: epoch + ms, Payload: payload}}, producer, 0, sequence)
	check(k.t, err)
	return at(offset, raw)
}

func at(offset int64, b kafkawire.Batch) kafkawire.Batch {
	segment.Place(b, offset)
	return b
}

func inTransaction(b kafkawire.Batch) kafkawire.Batch {
	kafkawire.MarkTransactional(b)
	return b
}

// records returns n batches from offset far on, a second and step offsets apart.
func (k *kafka) records(n int32, step int64) (batches []kafkawire.Batch) {
	for i := range n {
		batches = append(batches, k.record(far+int64(i)*step, applier, i, int64(i)*1000))
	}
	return batches
}

// replica is a topic whose partitions all have the same log.
type replica struct {
	name       string
	partitions int32
	config     map[string]string
	start      int64
	batches    []kafkawire.Batch
}

func (r replica) key() staging.Key { return staging.Key{Name: r.name, Owner: "topic-1"} }

// withArea runs one life of a node.
func (k *kafka) withArea(user int, b staging.Broker, do func(*staging.Area)) {
	k.as(user, func() {
		area, err := staging.Open(k.t.Context(), staging.Config{Enabled: true, DataDir: k.path("node"), Broker: b})
		check(k.t, err)
		defer area.Close()

		do(area)
	})
}

// seal does what a node does up to the deletion of the empty topic.
func (k *kafka) seal(area *staging.Area, r replica) {
	t, ctx := k.t, k.t.Context()
	empty, err := k.CreateTopic(ctx, r.name, r.partitions, r.config)
	check(t, err)
	topic, err := area.Stage(ctx, r.key(), empty, r.config)
	check(t, err)

	for p := range r.partitions {
		log, err := topic.Partition(p)
		check(t, err)
		check(t, log.StartAt(r.start))
		for _, b := range r.batches {
			check(t, log.Append(b.BaseOffset(), [kafkawire.BatchHeaderLen]byte(b), b[kafkawire.BatchHeaderLen:]))
		}
		check(t, log.Close())
	}

	check(t, topic.Seal(ctx))
	check(t, k.DeleteTopic(ctx, r.name))
}

func (k *kafka) load(area *staging.Area, r replica) {
	info, err := area.CreateTopic(k.t.Context(), r.key(), r.partitions, r.config)
	check(k.t, err)
	if !area.Loaded(r.key(), info) {
		k.t.Fatalf("%s was not loaded: %+v", r.name, area.Status())
	}

	check(k.t, area.Discard(r.key()))
	for p := range r.partitions {
		k.wantLog(r, p)
	}
}

func (k *kafka) read(topic string, partition int32) (start int64, batches []kafkawire.Batch) {
	k.t.Helper()
	start, end, err := k.LogEnd(k.t.Context(), topic, partition)
	check(k.t, err)

	check(k.t, k.Batches(k.t.Context(), topic, partition, start, end, func(b []byte) error {
		kafkawire.SetEpochs(b, 0)
		batches = append(batches, slices.Clone(b))
		return nil
	}))
	return start, batches
}

func (k *kafka) wantLog(r replica, partition int32) {
	k.t.Helper()
	start, got := k.read(r.name, partition)
	if start != r.start || !bytes.Equal(slices.Concat(got...), slices.Concat(r.batches...)) {
		k.t.Errorf("%s/%d has %d batches from %d on, want the %d from %d on", r.name, partition, len(got), start, len(r.batches), r.start)
	}
}

// send appends to partition 0 as the applier does.
func (k *kafka) send(a broker.Append) broker.Result {
	appender := broker.NewAppender(k.cfg)
	defer appender.Close()
	session, err := appender.Session(k.t.Context())
	check(k.t, err)

	results := make(chan broker.Result, 1)
	session.Append(a, func(r broker.Result) { results <- r })
	result := <-results
	check(k.t, result.Err)
	return result
}

// produce wants a code, and without one the batch's own offset.
func (k *kafka) produce(topic string, b kafkawire.Batch, code int16) {
	k.t.Helper()
	sent := at(0, slices.Clone(b))
	got := k.send(broker.Append{Topic: topic, Head: [kafkawire.BatchHeaderLen]byte(sent), Body: sent[kafkawire.BatchHeaderLen:]})
	if got.Code != code || code == 0 && got.BaseOffset != b.BaseOffset() {
		k.t.Errorf("%s, sequence %d: %+v, want code %d at %d", topic, b.BaseSequence(), got, code, b.BaseOffset())
	}
}

var errCrash = errors.New("the node ends here")

// crashing is a broker that never gets the request to create a replica's topic.
type crashing struct{ *kafka }

func (c crashing) CreateTopic(ctx context.Context, name string, n int32, config map[string]string) (broker.TopicInfo, error) {
	if kafkawire.IsScratchTopic(name) {
		return c.kafka.CreateTopic(ctx, name, n, config)
	}
	return broker.TopicInfo{}, errCrash
}
