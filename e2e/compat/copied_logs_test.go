//go:build e2e

package compat

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// logScripts say how the logs of TestCopiedLogs are written. Each word is one step:
//
//	..x.t     a batch. A full stop is a record with a key of its own, t is such a tombstone, and all x have one key
//	x*1000    that many x, in as few batches as possible
//	a:..      a batch in the transaction of producer a
//	a:commit  the end of that transaction, and so is a:abort
//	i:..      a batch of an idempotent producer
//	|         a new segment
//	>         the move: the rest is written through the nodes
//
// Two signs may stand anywhere, and name the next offset. The records before ^ are deleted, and @ is where a
// read from the middle starts.
var logScripts = []logScript{
	{name: "plain", steps: "... .t. | ..@.. | . | ..."},
	{name: "ends-in-commit", steps: "a:.. a:commit ... a:... @ a:commit a:.. a:commit"},
	{name: "ends-in-abort", steps: "a:.. a:commit a:.@. a:abort a:.. a:commit a:... a:abort"},
	{name: "begins-with-abort", steps: "a:.@. a:abort a:.. a:commit .."},
	{name: "all-aborted", steps: "a:..@. a:abort | a:.. a:abort"},
	{name: "interleaved", steps: "a:.. b:.. .. a:.@. b:abort a:commit b:.. a:. a:abort b:commit .."},
	{name: "segments", steps: "a:.. a:commit | a:.. a:abort | a:.. @ a:commit | a:. a:abort | a:. a:abort | ... | a:.. | a:.. a:commit | a:. a:commit | ."},
	{name: "deleted-prefix", steps: "x*270000 | ..^... ..@. | .."},
	{name: "deleted-in-abort", steps: "a:.. a:commit | a:..^.. a:abort a:.@. a:commit"},
	{name: "deleted-to-marker", steps: "a:.. ^ @ a:commit"},
	{name: "deleted-all", steps: "a:.. a:commit ^ @"},
	{name: "compacted", steps: ".x.x. xxx x.x@x .t ..x xx. | ..", compacted: true},
	{name: "compacted-prefix", steps: "xx@x x.. x. | ..", compacted: true},
	{name: "compacted-transactions", steps: "a:.x. a:commit a:.. a:abort a:x@x a:commit | a:x. a:commit | a:.. a:abort a:.. a:commit", compacted: true},
	{name: "emptied-batch", steps: ".. i:x@x x. | ..", compacted: true, emptyBatch: true},
	{name: "large-gap", steps: ".. x*135000 @ x*135000 x. | ..", compacted: true, cleanedOnce: true},
	{name: "continued", steps: "a:.. a:commit | a:.. @ a:abort > a:.. a:abort .. a:.. a:commit"},
}

// logCodecs are in the order of their numbers in a batch. Each log has a partition for each.
var logCodecs = []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}

// segmentSpan is segment.ms. Kafka rolls a segment by its records' timestamps, and a marker has the present time.
// So the records are dated in the future, by less than the hour that Kafka allows, and no marker begins a segment.
const segmentSpan = 3 * time.Minute

type logScript struct {
	name        string
	steps       string
	compacted   bool
	emptyBatch  bool // the cleaner keeps the header of an idempotent producer's last batch
	cleanedOnce bool // no cleaner touches it again, so that its copies keep all their fillers
}

// offsetKind says what a log has at an offset.
type offsetKind byte

const (
	committedRecord offsetKind = iota // also one outside any transaction
	abortedRecord
	transactionMarker
	cleanedAway
)

// logStep is a batch, or the end of a transaction.
type logStep struct {
	producer string // empty for a producer without an id
	records  string // a letter for each
	outcome  string
	offset   int64
	segment  int
}

// scriptedLog is what a script leaves in each partition, derived from Kafka's rules alone.
type scriptedLog struct {
	logScript
	writes               []logStep
	kinds                []offsetKind // by offset
	start, middle, moved int64        // moved is the log end offset at the move
	segmentStarts        []int64
}

func (l *scriptedLog) end() int64 { return int64(len(l.kinds)) }

func parseScript(script logScript) *scriptedLog {
	l := &scriptedLog{logScript: script, moved: -1, segmentStarts: []int64{0}}
	for word := range strings.FieldsSeq(script.steps) {
		step := logStep{offset: l.end(), segment: len(l.segmentStarts) - 1}
		if producer, rest, ok := strings.Cut(word, ":"); ok {
			step.producer, word = producer, rest
		}

		switch word {
		case "|":
			l.segmentStarts = append(l.segmentStarts, l.end())
		case ">":
			l.moved = l.end()
		case "commit", "abort":
			step.outcome = word
			l.endTransaction(step)
		default:
			l.addBatch(step, word)
		}
	}

	if l.moved < 0 {
		l.moved = l.end()
	}
	if l.compacted {
		l.clean()
	}
	return l
}

func (l *scriptedLog) addBatch(step logStep, word string) {
	if count, err := strconv.Atoi(strings.TrimPrefix(word, "x*")); err == nil {
		word = strings.Repeat("x", count)
	}
	for _, sign := range word {
		switch sign {
		case '^':
			l.start = l.end()
		case '@':
			l.middle = l.end()
		default:
			l.kinds = append(l.kinds, committedRecord)
		}
	}
	if step.records = strings.NewReplacer("^", "", "@", "").Replace(word); step.records != "" {
		l.writes = append(l.writes, step)
	}
}

func (l *scriptedLog) endTransaction(end logStep) {
	for _, step := range slices.Backward(l.writes) {
		if step.producer != end.producer {
			continue
		}
		if step.outcome != "" || end.outcome == "commit" {
			break
		}
		for i := range step.records {
			l.kinds[step.offset+int64(i)] = abortedRecord
		}
	}
	l.kinds, l.writes = append(l.kinds, transactionMarker), append(l.writes, end)
}

// clean removes aborted and overwritten records from all segments but the last. No script has an x in
// that one, so a copy's cleaner finds no committed record to remove, wherever its segments end.
func (l *scriptedLog) clean() {
	overwritten := false
	for _, step := range slices.Backward(l.writes) {
		for i := len(step.records) - 1; i >= 0 && step.segment < len(l.segmentStarts)-1; i-- {
			kind := &l.kinds[step.offset+int64(i)]
			if *kind == abortedRecord || step.records[i] == 'x' && overwritten {
				*kind = cleanedAway
			} else if step.records[i] == 'x' {
				overwritten = true
			}
		}
	}
}

// offsets returns the offsets of those kinds from an offset on.
func (l *scriptedLog) offsets(from int64, kinds ...offsetKind) (offsets []int64) {
	for offset := max(from, l.start); offset < l.end(); offset++ {
		if slices.Contains(kinds, l.kinds[offset]) {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

// logWriter writes the steps of one log to all partitions of a topic.
type logWriter struct {
	log       *scriptedLog
	topic     string
	addr      string
	firstTime time.Time
	producers map[string]*kgo.Client
	open      map[string]bool // by producer
	partition atomic.Int32    // that is being written, for Compress
}

// write runs the steps from one offset up to another.
func (w *logWriter) write(ctx context.Context, from, to int64) error {
	w.producers, w.open = map[string]*kgo.Client{}, map[string]bool{}
	defer func() {
		for _, producer := range w.producers {
			producer.Close()
		}
	}()

	for _, step := range w.log.writes {
		if step.offset < from || step.offset >= to {
			continue
		}
		producer, err := w.producer(step.producer)
		if err == nil && step.outcome != "" {
			err = w.endTransaction(ctx, producer, step)
		} else if err == nil {
			err = w.produce(ctx, producer, step)
		}
		if err != nil {
			return fmt.Errorf("write offset %d of %s: %w", step.offset, w.topic, err)
		}
	}
	return nil
}

func (w *logWriter) producer(name string) (_ *kgo.Client, err error) {
	if w.producers[name] != nil {
		return w.producers[name], nil
	}
	opts := append(harness.ClientOpts([]string{w.addr}), kgo.WithCompressor(w),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing(), kgo.MaxBufferedRecords(1<<20))
	if isTransactional(name) {
		opts = append(opts, kgo.TransactionalID(w.topic+"."+name))
	} else if name == "" {
		opts = append(opts, kgo.DisableIdempotentWrite())
	}
	producer, err := kgo.NewClient(opts...)
	if err == nil {
		w.producers[name] = producer
	}
	return producer, err
}

func isTransactional(producer string) bool { return producer != "" && producer != "i" }

// Compress uses the codec of the partition that is being written.
func (w *logWriter) Compress(dst *bytes.Buffer, src []byte, flags ...kgo.CompressFlag) ([]byte, kgo.CompressionCodecType) {
	if compressor := logCompressors()[w.partition.Load()]; compressor != nil {
		return compressor.Compress(dst, src, flags...)
	}
	return src, kgo.CodecNone
}

var logCompressors = sync.OnceValue(func() (compressors []kgo.Compressor) {
	for _, codec := range logCodecs {
		compressor, _ := kgo.DefaultCompressor(codec) // checkOriginal notices a missing codec
		compressors = append(compressors, compressor)
	}
	return compressors
})

func (w *logWriter) produce(ctx context.Context, producer *kgo.Client, step logStep) error {
	if isTransactional(step.producer) && !w.open[step.producer] {
		if err := producer.BeginTransaction(); err != nil {
			return err
		}
		w.open[step.producer] = true
	}

	for partition := range int32(len(logCodecs)) {
		w.partition.Store(partition)
		promise := kgo.AbortingFirstErrPromise(producer)
		for i, sign := range step.records {
			r := w.record(sign, step.offset+int64(i), step.segment)
			r.Partition = partition
			producer.Produce(ctx, r, promise.Promise())
		}
		if err := producer.Flush(ctx); err != nil {
			return err
		}
		if err := promise.Err(); err != nil {
			return err
		}
	}
	return nil
}

// record repeats itself, because the producer compresses only a batch that becomes smaller.
func (w *logWriter) record(sign rune, offset int64, segment int) *kgo.Record {
	at := w.firstTime.Add(time.Duration(segment)*(segmentSpan+time.Minute) + time.Duration(offset%1000)*time.Millisecond)
	r := &kgo.Record{Topic: w.topic, Timestamp: at, Key: []byte("x"), Value: []byte("x")}
	if sign == 'x' {
		return r
	}

	r.Key, r.Value = fmt.Appendf(nil, "key-%d", offset), nil
	r.Headers = []kgo.RecordHeader{{Key: "header", Value: bytes.Repeat([]byte("h"), 80)}}
	if sign != 't' {
		r.Value = fmt.Appendf(nil, "value-%d", offset)
	}
	return r
}

// endTransaction waits for the markers, which the coordinator writes after its response.
func (w *logWriter) endTransaction(ctx context.Context, producer *kgo.Client, step logStep) error {
	if err := producer.EndTransaction(ctx, step.outcome == "commit"); err != nil {
		return err
	}
	w.open[step.producer] = false
	return awaitEnd(ctx, w.addr, w.topic, step.offset+1)
}

// awaitEnd returns when all partitions of a topic end at that offset.
func awaitEnd(ctx context.Context, addr, topic string, want int64) error {
	return soon(ctx, harness.HealthyWithin, func(ctx context.Context) error {
		for partition := range int32(len(logCodecs)) {
			end, err := harness.EndOffset(ctx, addr, topic, partition)
			if err != nil {
				return err
			}
			if end != want {
				return fmt.Errorf("%s/%d ends at %d, want %d", topic, partition, end, want)
			}
		}
		return nil
	})
}
