package partlog

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"lockstep/kafkawire"
)

// transactional returns a broker's batch of two records at offset 40.
func transactional(t *testing.T, producer int64) kafkawire.Batch {
	r := kafkawire.Record{TimestampMs: 1000, Payload: []byte("\x02k\x02v\x00")}
	b, err := kafkawire.AppendBatch(nil, 1, []kafkawire.Record{r, r}, producer, 8, 5)
	if err != nil {
		t.Fatal(err)
	}
	b[22] |= 0x10
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	b[7] = 40
	return b
}

func TestFlattenedItemIsTheCopiers(t *testing.T) {
	was := Of(transactional(t, NewWriter(1).Producer))
	flat, ok := was.Flattened(7, Destination{})
	read, err := Read(7, flat.Batch)
	if !ok || err != nil || read.Kind != Records || !read.ByCopyProducer() || read.Sequence != 40 || read.Writer() != (Writer{}) || read.Header.Item().Kind != Records {
		t.Fatalf("%+v, %v", read.Header, err)
	}
	if topic, ours := TopicOf(flat.Batch); topic != 7 || !ours || Foreign(8, flat.Batch) == "" {
		t.Errorf("it is of topic %d: %t", topic, ours)
	}
	if !bytes.Equal(AsCommitted(7, 100, flat.Batch), flat.Batch) {
		t.Error("below an adopted end it loses its identity")
	}
	if was.Differs(flat, true) != "" || was.Differs(flat, false) == "" || flat.Differs(was, true) == "" || flat.Differs(flat, false) != "" {
		t.Error("it must stand for another item in a compacted log, and only there")
	}
	if next, err := flat.After().NewFiller(7, 3); err != nil || !next.ByCopyProducer() || next.Sequence != 42 {
		t.Errorf("the next filler: %+v, %v", next.Header, err)
	}
}

// Some brokers give their clients random producer ids, and a quarter of those lie among the appliers'.
func TestRandomProducerIsNotLockstep(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		producer := rng.Int64()
		b := kafkawire.Batch(kafkawire.AppendFiller(nil, 1, producer, 0, 0))
		if _, ours := TopicOf(b); ours || NeedsFlatCopy(b) || Of(b).ByCopyProducer() {
			t.Fatalf("producer %d is taken for an applier or a copier", producer)
		}
	}
	for _, producer := range []int64{ProducerID(maxTopic), copyProducerID(maxTopic)} {
		if topic, ours := TopicOf(kafkawire.AppendFiller(nil, 1, producer, 0, 0)); !ours || topic != maxTopic {
			t.Errorf("producer %d is of topic %d: %t", producer, topic, ours)
		}
	}
}

func TestAdoptedTransactionIsNotForeign(t *testing.T) {
	marker := kafkawire.AppendMarker(nil, 1000, 8, false)
	for _, b := range []kafkawire.Batch{transactional(t, 1000), marker} {
		if it, err := Read(7, AsCommitted(7, 100, b)); err != nil || it.Kind != Of(b).Kind || it.Outcome != Of(b).Outcome {
			t.Errorf("below the adopted end: %+v, %v", it.Header, err)
		}
		if _, err := Read(7, AsCommitted(7, 0, b)); err == nil {
			t.Error("above it, it passes")
		}
	}
}

func TestEarlierApplierIsInTheWay(t *testing.T) {
	for s, want := range map[Sender]bool{
		{ProducerID(7), 0, 9}: false, {ProducerID(7), 0, 6}: true, {ProducerID(7), 1, 9}: true,
		{copyProducerID(7), 0, 9}: true, {ProducerID(8), 0, 6}: false,
	} {
		if s.InTheWay(7, 10) != want {
			t.Errorf("%+v, want %t", s, want)
		}
	}
}
