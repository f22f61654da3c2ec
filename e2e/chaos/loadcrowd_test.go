//go:build e2e

package chaos

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// A crowd is many small producers of one partition, which all send at the same moment. So the
// leader merges their batches. One goroutine runs it.
type crowd struct {
	l       *load
	to      harness.TopicPartition
	members []*member
	plain   member // stands for all producers without an id
	codecs  []kgo.Compressor
	conns   [2]harness.KeptConn
}

// member is a producer of a crowd. If it is idempotent, it has one batch under way, and sends
// that until it is acknowledged.
type member struct {
	name       string
	id         int64 // -1: none
	sequence   int32 // of its next batch
	records    int   // so far
	open, last *crowdBatch
}

// crowdBatch is a batch, and the rows of its records.
type crowdBatch struct {
	raw   []byte
	codec kgo.Compressor
	rows  []check.Event
	of    *member
	gap   bool // its sequence is far ahead, so it must be refused
}

const (
	crowdMembers = 5 // the idempotent ones
	crowdTimeout = time.Second
)

// crowd starts one for each partition of a topic.
func (l *load) crowd(topic loadTopic, tick time.Duration) {
	l.t.Helper()
	codecs := []kgo.Compressor{nil, nil}
	for _, codec := range []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		c, err := kgo.DefaultCompressor(codec)
		if err != nil {
			l.t.Fatal(err)
		}
		codecs = append(codecs, c)
	}
	for p := range topic.partitions {
		c := &crowd{l: l, to: harness.TopicPartition{Topic: topic.name, Partition: p}, codecs: codecs, plain: member{name: fmt.Sprintf("crowd-%d-plain", p), id: -1}}
		for i := range crowdMembers {
			m := &member{name: fmt.Sprintf("crowd-%d-%d", p, i)}
			harness.WaitFor(l.t, "a producer id", harness.SettleWithin, func(ctx context.Context) (err error) {
				m.id, err = harness.ProducerID(ctx, l.c.Nodes[0].KafkaAddr())
				return err
			})
			c.members = append(c.members, m)
		}
		l.clients.producing.Go(func() { c.run(topic, tick) })
	}
}

func (c *crowd) run(topic loadTopic, tick time.Duration) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	defer c.hangUp()
	for c.l.due(ticker) {
		if !c.l.findLeader(topic, c.to.Partition, &c.conns[0]) {
			continue
		}
		c.conns[1].Addr = c.conns[0].Addr
		if !c.round() {
			c.hangUp()
		}
	}
}

func (c *crowd) hangUp() {
	c.conns[0].Close()
	c.conns[1].Close()
}

// round sends a batch of every member. Repeats are certain, because two members behave as if a
// response had not come: one sends its last batch again, and one its new batch over a second
// connection. It reports whether the leader has decided about all batches.
func (c *crowd) round() bool {
	codec := c.codec()
	var first, second []*crowdBatch
	if again := c.anyMember().last; again != nil {
		if rand.IntN(2) == 0 {
			codec = again.codec // different codecs do not merge
		}
		first = append(first, again)
	}
	for _, m := range c.members {
		if m.open == nil {
			m.open = c.batch(m, codec, m.sequence)
			m.sequence += int32(len(m.open.rows))
		}
		first = append(first, m.open)
	}
	first = append(first, c.batch(&c.plain, codec, -1), c.batch(&c.plain, c.codec(), -1))
	if rand.IntN(4) == 0 {
		stray := c.batch(c.anyMember(), codec, 1<<30)
		stray.gap = true
		first = append(first, stray)
	}
	rand.Shuffle(len(first), func(i, j int) { first[i], first[j] = first[j], first[i] })
	second = append(second, c.anyMember().open, c.batch(&c.plain, codec, -1))

	var acked [2][]*crowdBatch
	var decided [2]bool
	var both sync.WaitGroup
	for i, batches := range [][]*crowdBatch{first, second} {
		both.Go(func() { acked[i], decided[i] = c.send(&c.conns[i], batches) })
	}
	both.Wait()
	for _, b := range slices.Concat(acked[:]...) {
		if m := b.of; m.open == b {
			m.open, m.last = nil, b
		}
	}
	return decided[0] && decided[1]
}

func (c *crowd) anyMember() *member { return c.members[rand.IntN(len(c.members))] }

func (c *crowd) codec() kgo.Compressor { return c.codecs[rand.IntN(len(c.codecs))] }

// batch has one record, at times three.
func (c *crowd) batch(m *member, codec kgo.Compressor, sequence int32) *crowdBatch {
	b := &crowdBatch{of: m, codec: codec}
	batch := harness.FixedBatch()
	if m.id >= 0 {
		batch = harness.Batch{ProducerID: m.id, Sequence: sequence}
	}
	for range 1 + 2*harness.BoolInt(rand.IntN(5) == 0) {
		b.rows = append(b.rows, check.Event{Topic: c.to.Topic, Partition: c.to.Partition, Producer: m.name, Seq: m.records, Idem: m.id >= 0})
		batch.Values = append(batch.Values, check.Payload(m.name, m.records, c.to.Topic, c.to.Partition, 60+rand.IntN(80)))
		m.records++
	}
	b.raw = compressedBatch(batch, codec)
	return b
}

// send sends batches over one connection, and writes their rows.
func (c *crowd) send(conn *harness.KeptConn, batches []*crowdBatch) (acked []*crowdBatch, decided bool) {
	var raw [][]byte
	for _, b := range batches {
		raw = append(raw, b.raw)
		c.note(b, check.Event{Kind: check.Send})
	}
	decided = true
	for i, got := range c.l.burst(conn, c.to, crowdTimeout, raw) {
		b := batches[i]
		refusedGap := b.gap && got.Text == kerr.OutOfOrderSequenceNumber.Message
		decided = decided && (got.Kind == check.OK || refusedGap)
		switch {
		case got.Kind == check.OK && b.gap:
			c.l.fatal("producer %s left a gap in its sequence, and got offset %d", b.of.name, got.Offset)
		case got.Kind == check.OK:
			acked = append(acked, b)
			c.l.batches.Add(1)
		case got.Text == kerr.OutOfOrderSequenceNumber.Message && !b.gap:
			c.l.fatal("producer %s was told that its sequence does not follow what is there", b.of.name)
		case got.Kind == check.Fail && b.of.id >= 0 && !b.gap:
			continue // a refusal says nothing about the batch's other attempts
		}
		c.note(b, got)
	}
	return acked, decided
}

// note writes a row for each record of a batch.
func (c *crowd) note(b *crowdBatch, what check.Event) {
	for i, e := range b.rows {
		if e.Kind, e.Text = what.Kind, what.Text; e.Kind == check.OK {
			e.Offset = what.Offset + int64(i)
		}
		c.l.outcome(e)
	}
}

// mergesNeed is far below what a crowd causes in the seconds before the first fault.
var mergesNeed = check.Merges{Batches: 20, Parts: 40, Repeats: 5}

// watchMerges writes what each node has counted, again and again: a process takes its counters with it.
func (l *load) watchMerges(every time.Duration) {
	for _, n := range l.c.Nodes {
		l.clients.reading.Go(func() {
			for harness.Pause(l.clients.readers, every) {
				groups, _ := n.MergesByGroup(l.clients.readers) // it may be down
				for g, m := range groups {
					for name, value := range map[string]int64{check.MergedBatches: m.Batches, check.MergedParts: m.Parts, check.MergedRepeats: m.Repeats} {
						l.log.Add(check.Event{Kind: check.Counted, Node: n.ID, Seq: g, Text: name, Offset: value})
					}
				}
			}
		})
	}
}

// compressedBatch encodes a batch with the present time. A nil compressor leaves it uncompressed.
func compressedBatch(b harness.Batch, c kgo.Compressor) []byte {
	if c == nil {
		return b.Encode()
	}
	return b.Fixed(func(rb *kmsg.RecordBatch) {
		body, codec := c.Compress(new(bytes.Buffer), rb.Records)
		rb.Attributes, rb.Records = int16(codec), bytes.Clone(body)
		rb.FirstTimestamp = time.Now().UnixMilli()
		rb.MaxTimestamp = rb.FirstTimestamp
	})
}
