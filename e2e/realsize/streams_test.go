//go:build e2e

package realsize

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	words            = 17
	repartitionTopic = "words-KSTREAM-AGGREGATE-STATE-STORE-0000000004-repartition"
	changelogTopic   = "words-KSTREAM-AGGREGATE-STATE-STORE-0000000004-changelog"
)

// wordCount is Kafka Streams' word count with exactly-once, and a producer of lines of one word each.
type wordCount struct {
	t         *testing.T
	addr      string
	app       *harness.Process
	said      *harness.Lines
	client    *kgo.Client
	lines     atomic.Int64
	stopLines func()
	counts    map[string]int64
}

func startWordCount(t *testing.T, dir string, b *harness.Broker) *wordCount {
	for _, topic := range []string{"lines", "left", "right", "counts", "joined"} {
		b.Seed(t, harness.OldTopic{Name: "words-" + topic, Partitions: 4, Start: firstOffset})
	}
	// With the configs that Kafka Streams would give them.
	b.Seed(t, harness.OldTopic{Name: changelogTopic, Partitions: 4, Start: firstOffset, Compacted: true},
		harness.OldTopic{Name: repartitionTopic, Partitions: 4, Start: firstOffset, Config: []string{"retention.ms", "-1", "segment.bytes", "52428800"}})

	jars, err := harness.AppJars()
	must(t, err)

	addr := b.Addr()
	w := &wordCount{t: t, addr: addr, said: harness.NewLines()}
	w.app, err = jars.StartJava(dir, "compat/apps/StreamsApp.java", w.said, w.said, addr, "words", "exactly_once_v2", filepath.Join(dir, "streams"))
	must(t, err)
	t.Cleanup(func() { must(t, w.app.Kill9()) })

	// A line that fails is missed in the counts.
	producer := newClient(t, addr, kgo.DefaultProduceTopic("words-lines"))
	w.stopLines = repeat(t, func() {
		word := strconv.FormatInt((w.lines.Add(1)-1)%words, 10)
		producer.Produce(t.Context(), kgo.KeyStringRecord(word, word), nil)
	})

	w.readFromStart()
	return w
}

func (w *wordCount) readFromStart() {
	w.counts = map[string]int64{}
	w.client = newClient(w.t, w.addr, kgo.ConsumeTopics("words-counts"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

// occurrences is how often a word is among the first lines.
func occurrences(word int, lines int64) int64 {
	return (lines + words - 1 - int64(word)) / words
}

// awaitCounts returns when the lines so far are counted. No word may be counted too often.
func (w *wordCount) awaitCounts() {
	lines := w.lines.Load()
	await(w.t, "Kafka Streams", func(ctx context.Context) error {
		if w.app.Exited() {
			w.t.Fatalf("Kafka Streams has ended:\n%s", harness.LastBytes(w.said.Text(), 2000))
		}
		w.poll(ctx)

		for word := range words {
			count := w.counts[strconv.Itoa(word)]
			if sent := occurrences(word, w.lines.Load()); count > sent {
				w.t.Fatalf("word %d was sent %d times, and counted %d times", word, sent, count)
			}
			if count < occurrences(word, lines) {
				return fmt.Errorf("word %d is counted %d of %d times", word, count, occurrences(word, lines))
			}
		}
		return nil
	})
}

// poll reads the counts that have arrived. Each must be above the word's last.
func (w *wordCount) poll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	w.client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
		count, err := strconv.ParseInt(string(r.Value), 10, 64)
		must(w.t, err)

		word := string(r.Key)
		if count <= w.counts[word] {
			w.t.Fatalf("the count %d of word %s follows %d", count, word, w.counts[word])
		}
		w.counts[word] = count
	})
}

// awaitPurge returns when the application has deleted records of its repartition topic that were
// written after the call. A broker that is away meanwhile must rebuild that topic.
func (w *wordCount) awaitPurge() {
	const latest, earliest = -1, -2

	end := int64(-1)
	await(w.t, "a purge by Kafka Streams", func(ctx context.Context) (err error) {
		if end < 0 {
			end, err = w.repartitionOffset(ctx, latest)
			if err != nil {
				return err
			}
		}

		start, err := w.repartitionOffset(ctx, earliest)
		if err == nil && start <= end {
			return errors.New("the log start has not passed the log end of before")
		}
		return err
	})
}

// repartitionOffset returns -1 with an error.
func (w *wordCount) repartitionOffset(ctx context.Context, timestamp int64) (int64, error) {
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: repartitionTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}

	resp, err := req.RequestWith(ctx, w.client)
	if err != nil {
		return -1, err
	}

	listed := resp.Topics[0].Partitions[0]
	return listed.Offset, kerr.ErrorForCode(listed.ErrorCode)
}

// check reads all counts again, from the replicas that the repairs have left. The lines have stopped.
func (w *wordCount) check() {
	w.awaitCounts()

	w.readFromStart()
	w.awaitCounts()
	w.t.Logf("Kafka Streams counted %d words, each once", w.lines.Load())
}
