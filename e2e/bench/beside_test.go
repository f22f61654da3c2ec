//go:build e2e

package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// TestBenchBeside measures Lockstep, before the brokers of E2E_BROKER, beside clusters that run
// already. BENCH_BESIDE has a name, the number of copies and the addresses of each, as in
// "alone:1:127.0.0.2:9092 cluster:3:127.0.0.3:9092,127.0.0.4:9092". It asks little of a broker:
// plain producers write BENCH_MIB (32) in each of BENCH_ROUNDS (5), and a consumer reads them back.
func TestBenchBeside(t *testing.T) {
	own := lockstep(t, "Lockstep", &harness.Built)
	all := append(runningAlready(t), own)
	records := harness.EnvInt(t, "BENCH_MIB", 32) << 20 / report.LargeLoad.Record
	mib := func(records int, since time.Time) float64 {
		return float64(records*report.LargeLoad.Record) / (1 << 20) / time.Since(since).Seconds()
	}
	for round := range harness.EnvInt(t, "BENCH_ROUNDS", 5) {
		for _, k := range inTurn(all, round) {
			withTopic(t, k, fmt.Sprintf("beside-%d", round), func(ctx context.Context, topic string) {
				begin := time.Now()
				acked := writeNumbered(k, ctx, t, topic, records)
				written := mib(acked, begin)
				begin = time.Now()
				read, again := readNumbered(k, ctx, t, topic, acked)
				t.Logf("round %d, %s: %d of %d records acknowledged at %.1f MiB/s; %d read back at %.1f MiB/s, %d twice",
					round+1, k.Name, acked, records, written, read, mib(read, begin), again)
				if k == own && (read != records || again > 0) {
					t.Errorf("round %d: records are missing or repeated", round+1)
				}
			})
		}
	}
}

// withTopic runs f with a new topic. What others left to be written back is written first.
func withTopic(t *testing.T, k *harness.Contestant, topic string, f func(ctx context.Context, topic string)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	if err := k.Topic(ctx, topic, report.LargeLoad.Partitions); err != nil {
		t.Fatal(err)
	}
	syscall.Sync()
	f(ctx, topic)
	if k.Cluster != nil { // what was measured is what was to be kept
		k.Cluster.Verify()
	}
	k.Drop(ctx, topic)
}

// besideWindow is how many bytes of values are under way.
const besideWindow = 16 << 20

// besidePatience bounds the writing, and the reading, of one round.
const besidePatience = 40 * time.Second

// writeNumbered returns how many records were acknowledged.
func writeNumbered(k *harness.Contestant, ctx context.Context, t *testing.T, topic string, records int) (acked int) {
	cl, err := kgo.NewClient(append(harness.ClientOpts(k.Seeds), harness.BrokerVersions(), kgo.DefaultProduceTopic(topic), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0), kgo.MaxBufferedRecords(besideWindow/report.LargeLoad.Record))...)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, besidePatience)
	defer cancel()
	values := benchValues(report.LargeLoad)
	var answers sync.WaitGroup
	for n := range records {
		value := slices.Clone(values[n%len(values)])
		binary.BigEndian.PutUint64(value, uint64(n))
		answers.Add(1)
		cl.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) { // called one at a time
			acked += harness.BoolInt(err == nil)
			answers.Done()
		})
	}
	answers.Wait()
	return acked
}

// readNumbered reads until it has seen so many different records.
func readNumbered(k *harness.Contestant, ctx context.Context, t *testing.T, topic string, records int) (read, again int) {
	cl, err := kgo.NewClient(append(harness.ClientOpts(k.Seeds), harness.BrokerVersions(), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(50*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, besidePatience)
	defer cancel()
	seen := make(map[uint64]bool, records)
	for len(seen) < records && ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			n := binary.BigEndian.Uint64(r.Value)
			again += harness.BoolInt(seen[n])
			seen[n] = true
		})
	}
	return len(seen), again
}

// runningAlready reads BENCH_BESIDE.
func runningAlready(t *testing.T) (all []*harness.Contestant) {
	for entry := range strings.FieldsSeq(os.Getenv("BENCH_BESIDE")) {
		f := strings.SplitN(entry, ":", 3)
		if len(f) < 3 {
			t.Fatalf("BENCH_BESIDE has %q, want name:copies:addresses", entry)
		}
		copies, err := strconv.ParseInt(f[1], 10, 16)
		if err != nil {
			t.Fatalf("BENCH_BESIDE has %q: copies: %v", entry, err)
		}
		all = append(all, &harness.Contestant{Name: f[0], What: f[2], Seeds: strings.Split(f[2], ","), Copies: int16(copies)})
	}
	return all
}
