//go:build e2e

package protocol

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// storedTopics are topics that decide how their records are stored.
var storedTopics = map[string][]string{
	"form.producer":     nil,
	"form.uncompressed": {"compression.type", "uncompressed"},
	"form.gzip":         {"compression.type", "gzip", "compression.gzip.level", "9"},
	"form.snappy":       {"compression.type", "snappy"},
	"form.lz4":          {"compression.type", "lz4", "compression.lz4.level", "12"},
	"form.zstd":         {"compression.type", "zstd", "compression.zstd.level", "19"},
	"form.small":        {"compression.type", "uncompressed", "max.message.bytes", "20000"},
	"form.stamped":      {"message.timestamp.type", "LogAppendTime"},
	"form.both":         {"message.timestamp.type", "LogAppendTime", "compression.type", "zstd"},
	killedTopic:         {"message.timestamp.type", "LogAppendTime", "compression.type", "zstd"},
	oddTopic:            nil,
}

const (
	killedTopic = "form.killed" // has the records of one producer only
	oddTopic    = "form.odd"    // has the batches of clients that get it wrong
)

// TestStoredForm gives a plain Kafka broker and a cluster the same batches and
// compares responses and what is stored: codec, size, timestamps. Consumers then
// read it, and a producer goes on while the leader is killed.
func TestStoredForm(t *testing.T) {
	c := harness.SharedCluster(t)
	plain := harness.NewBroker(t, filepath.Join(c.Dir, "plain"), 7)
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	for _, addr := range []string{plain.Addr(), c.Nodes[0].KafkaAddr()} {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.SetVersion(6)
		req.TimeoutMillis = 30_000
		for name, settings := range storedTopics {
			req.Topics = append(req.Topics, harness.NewTopic(name, 1, settings...))
		}
		resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, addr, req)
		if err != nil {
			t.Fatal(err)
		}
		for _, topic := range resp.Topics {
			if topic.ErrorCode != 0 {
				t.Fatalf("create %s at %s: %s", topic.Topic, addr, harness.CodeName(topic.ErrorCode))
			}
		}
	}
	s := &storedForm{t: t, ctx: ctx, c: c, plain: plain}
	for name := range storedTopics {
		c.WaitLed(name, 1)
		if name != killedTopic && name != oddTopic {
			s.compare(name)
		}
	}
	s.oddBatches()
	s.consumersRead()
	s.killed()
	s.brokerDown()
	c.Verify()
}

type storedForm struct {
	t     *testing.T
	ctx   context.Context
	c     *harness.Cluster
	plain *harness.Broker
}

// leader returns where a topic's only partition is led.
func (s *storedForm) leader(topic string) string {
	s.t.Helper()
	addr, err := s.c.LeaderAddr(s.ctx, topic, 0, 1)
	if err != nil {
		s.t.Fatal(err)
	}
	return addr
}

// sentForms are batches of the same five records of 10,000 bytes, a minute old.
func (s *storedForm) sentForms() map[string][]byte {
	s.t.Helper()
	b := harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1}
	for i := range 5 {
		b.Values = append(b.Values, fmt.Sprintf("record %d:", i)+strings.Repeat(" some text", 1000))
	}
	now := time.Now().Add(-time.Minute).UnixMilli()
	forms := map[string][]byte{"none": b.Fixed(func(rb *kmsg.RecordBatch) { rb.FirstTimestamp, rb.MaxTimestamp = now, now })}
	for name, codec := range map[string]kgo.CompressionCodec{"gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()} {
		c, err := kgo.DefaultCompressor(codec)
		if err != nil {
			s.t.Fatal(err)
		}
		forms[name] = b.Fixed(func(rb *kmsg.RecordBatch) {
			body, kind := c.Compress(new(bytes.Buffer), rb.Records)
			rb.Attributes, rb.Records = int16(kind), bytes.Clone(body)
			rb.FirstTimestamp, rb.MaxTimestamp = now, now
		})
	}
	return forms
}

// compare sends a topic every form and looks at what became of it.
func (s *storedForm) compare(topic string) {
	stamped := slices.Contains(storedTopics[topic], "LogAppendTime")
	leader := s.leader(topic)
	for name, raw := range s.sentForms() {
		begun := time.Now().UnixMilli()
		var got [2]kmsg.ProduceResponseTopicPartition
		for i, addr := range []string{s.plain.Addr(), leader} {
			resp, err := harness.RawCall[*kmsg.ProduceResponse](s.ctx, addr, func() *kmsg.ProduceRequest {
				req := produceRequest(topic, 0, raw)
				req.SetVersion(9)
				return req
			}())
			if err != nil {
				s.t.Fatal(err)
			}
			got[i] = resp.Topics[0].Partitions[0]
		}
		kafka, ours := got[0], got[1]
		if kafka.ErrorCode != ours.ErrorCode || kafka.BaseOffset != ours.BaseOffset || (kafka.LogAppendTime >= begun) != (ours.LogAppendTime >= begun) || stamped != (ours.LogAppendTime >= begun) {
			s.t.Errorf("%s to %s: code %s, offset %d, append time %d; Kafka %s, %d, %d", name, topic,
				harness.CodeName(ours.ErrorCode), ours.BaseOffset, ours.LogAppendTime, harness.CodeName(kafka.ErrorCode), kafka.BaseOffset, kafka.LogAppendTime)
		}
	}
	want, have := s.stored(s.plain.Addr(), topic), s.stored(leader, topic)
	if len(want) != len(have) {
		s.t.Fatalf("%s: %d batches, Kafka has %d", topic, len(have), len(want))
	}
	for i := range want {
		k, o := want[i], have[i]
		if o.Attributes != k.Attributes || o.NumRecords != k.NumRecords {
			s.t.Errorf("%s, batch %d: attributes %#x and %d records, Kafka's %#x and %d", topic, i, o.Attributes, o.NumRecords, k.Attributes, k.NumRecords)
		}
		if !stamped && (o.MaxTimestamp != k.MaxTimestamp || o.FirstTimestamp != k.FirstTimestamp) {
			s.t.Errorf("%s, batch %d: times %d to %d, Kafka's %d to %d", topic, i, o.FirstTimestamp, o.MaxTimestamp, k.FirstTimestamp, k.MaxTimestamp)
		}
		if o.Length > 2*k.Length+100 || k.Length > 2*o.Length+100 {
			s.t.Errorf("%s, batch %d: %d bytes, Kafka has %d", topic, i, o.Length, k.Length)
		}
	}
	if len(have) > 0 {
		s.t.Logf("%s: the first batch has %d bytes, Kafka's %d", topic, have[0].Length, want[0].Length)
	}
}

// oddBatches are taken or refused as by Kafka. What is taken is stored by every
// broker, or the last comparison of them would not be what it is.
func (s *storedForm) oddBatches() {
	gzip, err := kgo.DefaultCompressor(kgo.GzipCompression())
	if err != nil {
		s.t.Fatal(err)
	}
	const secondOffset = 10 + 3 // where the second record has its offset delta
	leader := s.leader(oddTopic)
	for name, change := range map[string]func(*kmsg.RecordBatch){
		"before 1970":       func(b *kmsg.RecordBatch) { b.FirstTimestamp, b.MaxTimestamp = -5000, -5000 },
		"unused attributes": func(b *kmsg.RecordBatch) { b.Attributes = 0x4080 },
		"no producer":       func(b *kmsg.RecordBatch) { b.ProducerID = -2 },
		"a gap":             func(b *kmsg.RecordBatch) { b.Records[secondOffset] = 5 << 1 },
		"before 1970, none": func(b *kmsg.RecordBatch) { b.FirstTimestamp, b.MaxTimestamp = -5000, -1 },
		"bytes after gzip": func(b *kmsg.RecordBatch) {
			body, _ := gzip.Compress(new(bytes.Buffer), b.Records)
			b.Attributes, b.Records = 1, append(bytes.Clone(body), "some more bytes than a trailer has"...)
		},
	} {
		raw := harness.FixedBatch("one", "two").Fixed(change)
		_, want, _, err := harness.RawProduceBytes(s.ctx, s.plain.Addr(), oddTopic, 0, raw, 20*time.Second)
		_, got, message, err2 := harness.RawProduceBytes(s.ctx, leader, oddTopic, 0, raw, 20*time.Second)
		if err := errors.Join(err, err2); err != nil {
			s.t.Fatal(err)
		}
		s.t.Logf("%s: %s", name, harness.CodeName(got))
		if got != want {
			s.t.Errorf("%s: %s (%s), Kafka says %s", name, harness.CodeName(got), message, harness.CodeName(want))
		}
	}
}

// stored returns a partition's batches as a consumer gets them.
func (s *storedForm) stored(addr, topic string) (out []kmsg.RecordBatch) {
	s.t.Helper()
	req := fetchRequest(topic, 0, 0)
	req.SetVersion(11)
	req.SessionEpoch = -1
	resp, err := harness.RawCall[*kmsg.FetchResponse](s.ctx, addr, req)
	if err != nil || len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		s.t.Fatalf("fetch %s from %s: %+v, %v", topic, addr, resp, err)
	}
	for rest := resp.Topics[0].Partitions[0].RecordBatches; len(rest) > 12; {
		raw := rest[:min(len(rest), 12+int(binary.BigEndian.Uint32(rest[8:])))]
		var b kmsg.RecordBatch
		if err := b.ReadFrom(raw); err != nil || uint32(b.CRC) != crc32.Checksum(raw[21:], harness.Castagnoli) {
			s.t.Fatalf("%s at %s: a batch with checksum %#x: %v", topic, addr, b.CRC, err)
		}
		out, rest = append(out, b), rest[len(raw):]
	}
	return out
}

var printedTime = regexp.MustCompile(`(?m)^(CreateTime|LogAppendTime):([0-9]+)\t`)

// consumersRead has Java's and Go's consumer read every topic, with its
// timestamps.
func (s *storedForm) consumersRead() {
	for _, topic := range []string{"form.snappy", "form.lz4", "form.zstd", "form.gzip", "form.both", "form.stamped"} {
		stamped, bootstrap := slices.Contains(storedTopics[topic], "LogAppendTime"), strings.Join(s.c.Bootstrap(), ",")
		out, err := harness.Kafka(s.t).Tool(s.ctx, s.c.Dir, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", bootstrap,
			"--topic", topic, "--from-beginning", "--max-messages", "25", "--timeout-ms", "30000", "--formatter-property", "print.timestamp=true")
		if err != nil {
			s.t.Error(err)
		}
		lines := printedTime.FindAllStringSubmatch(out, -1)
		if len(lines) != 25 || (lines[0][1] == "LogAppendTime") != stamped {
			s.t.Errorf("Java reads %d records of %s, the first %q", len(lines), topic, lines[:min(1, len(lines))])
		}
		cl, err := kgo.NewClient(append(harness.ClientOpts(s.c.Bootstrap()), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
		if err != nil {
			s.t.Fatal(err)
		}
		for n := 0; n < 25; {
			fetches := cl.PollFetches(s.ctx)
			if err := errors.Join(fetches.Err(), s.ctx.Err()); err != nil {
				s.t.Fatal(err)
			}
			for _, r := range fetches.Records() {
				if want := fmt.Sprintf("record %d: some text ", n%5); !strings.HasPrefix(string(r.Value), want) || (r.Attrs.TimestampType() == 1) != stamped ||
					n < len(lines) && fmt.Sprint(r.Timestamp.UnixMilli()) != lines[n][2] {
					s.t.Errorf("%s, record %d: %.20s of %s, type %d; Java says %q", topic, n, r.Value, r.Timestamp, r.Attrs.TimestampType(), lines[n])
				}
				n++
			}
		}
		cl.Close()
	}
}

// killed has an idempotent producer, whose codec is not the topic's, send on
// while the leader is killed.
func (s *storedForm) killed() {
	const topic = killedTopic
	j := harness.StartJavaProducer(s.t, s.c.Dir, s.c.Bootstrap(), topic, 400, "compression.type=lz4", "linger.ms=20")
	led, err := harness.PartitionLeaders(s.ctx, s.c.Nodes[0], topic, 1)
	if err != nil {
		s.t.Fatal(err)
	}
	victim := led[0]
	s.c.KillNode(victim)
	acked := len(j.Stdout.Snapshot())
	if err := j.Stdout.WaitFor(s.ctx, func(all []string) bool { return len(all) > acked+1000 }); err != nil {
		s.t.Fatal(err)
	}
	s.c.RestartNode(victim)
	acks := j.Stop(s.t)
	s.c.WaitHealthy()
	end, err := harness.EndOffset(s.ctx, s.leader(topic), topic, 0)
	if err != nil {
		s.t.Fatal(err)
	}
	s.c.WaitBrokersHold(s.c.Nodes, topic, map[int32]int64{0: end})
	dumps := s.c.ReadBrokers(s.c.Nodes, topic, 1)
	harness.CheckJava(s.t, acks, dumps)
	if int(end) != len(acks) {
		s.t.Errorf("%d records were acknowledged, %d are there", len(acks), end)
	}
}

// brokerDown: with one broker down, min.insync.replicas decides as in Kafka, and
// nothing is written where it is not met.
func (s *storedForm) brokerDown() {
	t, down := s.t, s.c.Nodes[2]
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(6)
	req.TimeoutMillis = 30_000
	for _, least := range []string{"2", "3"} {
		topic := harness.NewTopic("min."+least, 1, "min.insync.replicas", least)
		topic.ReplicationFactor = 3
		req.Topics = append(req.Topics, topic)
	}
	if _, err := harness.RawCall[*kmsg.CreateTopicsResponse](s.ctx, s.c.Nodes[0].KafkaAddr(), req); err != nil {
		t.Fatal(err)
	}
	s.c.WaitLed("min.2", 1)
	s.c.WaitLed("min.3", 1)
	down.Broker.Kill9(t)
	send := func(topic string, acks int16, want string) {
		harness.WaitFor(t, fmt.Sprintf("%s for acks %d to %s", want, acks, topic), 30*time.Second, func(ctx context.Context) error {
			addr, err := s.c.LeaderAddr(ctx, topic, 0, 1)
			if err != nil {
				return err
			}
			req := produceRequest(topic, 0, harness.FixedBatch("one").Fixed(nil))
			req.SetVersion(9)
			req.Acks = acks
			resp, err := harness.RawCall[*kmsg.ProduceResponse](ctx, addr, req)
			if err == nil && harness.CodeName(resp.Topics[0].Partitions[0].ErrorCode) != want {
				err = errors.New(harness.CodeName(resp.Topics[0].Partitions[0].ErrorCode))
			}
			return err
		})
	}
	send("min.3", -1, "NOT_ENOUGH_REPLICAS")
	before, err := harness.EndOffset(s.ctx, s.leader("min.3"), "min.3", 0)
	if err != nil {
		t.Fatal(err)
	}
	send("min.3", -1, "NOT_ENOUGH_REPLICAS")
	if after, err := harness.EndOffset(s.ctx, s.leader("min.3"), "min.3", 0); err != nil || after != before {
		t.Errorf("refused records were written: the end was %d, is %d, %v", before, after, err)
	}
	send("min.3", 1, "NONE")
	send("min.2", -1, "NONE")
	down.Broker.Restart(t)
	send("min.3", -1, "NONE")
	s.c.WaitHealthy()
}
