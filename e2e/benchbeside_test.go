//go:build e2e

package e2e

import (
	"context"
	"encoding/binary"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestBenchBeside measures Lockstep, before the brokers of E2E_BROKER, beside clusters that run
// already. BENCH_BESIDE has a name, the number of copies and the addresses of each, as in
// "alone:1:127.0.0.2:9092 cluster:3:127.0.0.3:9092,127.0.0.4:9092". It asks little of a broker:
// plain producers write BENCH_MIB (32) in each of BENCH_ROUNDS (5), and a consumer reads them back.
func TestBenchBeside(t *testing.T) {
	own := lockstep(t, "Lockstep", "Lockstep", &built)
	b := &bench{t: t, all: append(runningAlready(t), own)}
	records := envInt(t, "BENCH_MIB", 32) << 20 / benchMain.Record
	mib := func(records int, since time.Time) float64 {
		return float64(records*benchMain.Record) / (1 << 20) / time.Since(since).Seconds()
	}
	for round := range envInt(t, "BENCH_ROUNDS", 5) {
		for _, k := range b.turn(round) {
			b.on(k, benchMain.Partitions, func(ctx context.Context, topic string) {
				begin := time.Now()
				acked := k.writeNumbered(ctx, t, topic, records)
				written := mib(acked, begin)
				begin = time.Now()
				read, again := k.readNumbered(ctx, t, topic, acked)
				t.Logf("round %d, %s: %d of %d records acknowledged at %.1f MiB/s; %d read back at %.1f MiB/s, %d twice",
					round+1, k.name, acked, records, written, read, mib(read, begin), again)
				if k == own && (read != records || again > 0) {
					t.Errorf("round %d: records are missing or repeated", round+1)
				}
			})
		}
	}
}

// besidePatience bounds the writing, and the reading, of one round.
const besidePatience = 40 * time.Second

// writeNumbered returns how many records were acknowledged.
func (k *contestant) writeNumbered(ctx context.Context, t *testing.T, topic string, records int) (acked int) {
	cl, err := kgo.NewClient(append(clientOpts(k.seeds), brokerVersions(), kgo.DefaultProduceTopic(topic), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0), kgo.MaxBufferedRecords(benchWindow/benchMain.Record))...)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, besidePatience)
	defer cancel()
	values := benchValues(benchMain)
	var answers sync.WaitGroup
	for n := range records {
		value := slices.Clone(values[n%len(values)])
		binary.BigEndian.PutUint64(value, uint64(n))
		answers.Add(1)
		cl.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) { // called one at a time
			acked += boolInt(err == nil)
			answers.Done()
		})
	}
	answers.Wait()
	return acked
}

// readNumbered reads until it has seen so many different records.
func (k *contestant) readNumbered(ctx context.Context, t *testing.T, topic string, records int) (read, again int) {
	cl, err := kgo.NewClient(append(clientOpts(k.seeds), brokerVersions(), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(50*time.Millisecond))...)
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
			again += boolInt(seen[n])
			seen[n] = true
		})
	}
	return len(seen), again
}

// runningAlready reads BENCH_BESIDE.
func runningAlready(t *testing.T) (all []*contestant) {
	for _, entry := range strings.Fields(os.Getenv("BENCH_BESIDE")) {
		f := strings.SplitN(entry, ":", 3)
		if len(f) < 3 {
			t.Fatalf("BENCH_BESIDE has %q, want name:copies:addresses", entry)
		}
		copies, err := strconv.ParseInt(f[1], 10, 16)
		if err != nil {
			t.Fatalf("BENCH_BESIDE has %q: copies: %v", entry, err)
		}
		all = append(all, &contestant{name: f[0], what: f[2], seeds: strings.Split(f[2], ","), copies: int16(copies)})
	}
	return all
}
