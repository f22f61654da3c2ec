package fsm

import (
	"fmt"
	"math/rand"
	"testing"
	"time"
)

// producersState returns a group whose partitions remember as many producers as they may,
// with five batches each.
func producersState(t testing.TB, partitions int32) *Group {
	rnd := rand.New(rand.NewSource(1))
	g := NewGroup(1)
	numbers := make([]int32, partitions)
	for n := range numbers {
		numbers[n] = int32(n)
	}
	open := Open{CatalogIndex: 1, Topic: 7, Name: "orders", Total: partitions, Partitions: numbers}
	if _, err := g.Apply(1, EncodeEntry(0, []Command{Control(KindOpen, open)})); err != nil {
		t.Fatal(err)
	}
	for _, p := range g.Partitions {
		clock := int64(0)
		for round := range int32(keptBatches) {
			for _, i := range rnd.Perm(MaxProducers) {
				clock += int64(rnd.Intn(200))
				p.take(makeBatch(batchSpec{pid: ClientProducerBase + int64(i), seq: round * 50, count: 50}), clock)
			}
		}
		g.ClockMs = max(g.ClockMs, clock)
		for len(p.HashPoints) < MaxHashPoints {
			p.countBytes(HashPointBytes)
			p.take(makeBatch(batchSpec{}), clock)
		}
	}
	return g
}

// A snapshot contains no records: a partition takes at most half a megabyte.
func TestStateIsSmall(t *testing.T) {
	g := producersState(t, 1)
	p := g.Partitions[TP{Topic: 7, Partition: 0}]
	if p.producers.len() != MaxProducers || len(p.HashPoints) != MaxHashPoints {
		t.Fatalf("%d producers, %d checkpoints", p.producers.len(), len(p.HashPoints))
	}
	for pr := range p.producers.newestFirst() {
		if n := pr.kept; n != keptBatches {
			t.Fatalf("a producer with %d batches", n)
		}
	}
	start := time.Now()
	raw := g.Encode()
	encoded := time.Since(start)
	start = time.Now()
	if _, err := DecodeGroup(raw); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d producers with %d batches each and %d checkpoints: %d bytes, %.1f a producer; encoded in %v, decoded in %v",
		MaxProducers, keptBatches, MaxHashPoints, len(raw), float64(len(raw))/MaxProducers, encoded, time.Since(start))
	if len(raw) > 512<<10 {
		t.Errorf("the state of one partition takes %d bytes", len(raw))
	}
	reload(t, g)

	// Without producers a partition takes only its hash points, and an empty one next to
	// nothing.
	many := NewGroup(1)
	parts := make([]int32, 1000)
	for n := range parts {
		parts[n] = int32(n)
	}
	open := Control(KindOpen, Open{CatalogIndex: 1, Topic: 7, Name: "orders", Total: 1000, Partitions: parts})
	if _, err := many.Apply(1, EncodeEntry(0, []Command{open})); err != nil {
		t.Fatal(err)
	}
	size := len(many.Encode())
	t.Logf("1000 empty partitions: %d bytes", size)
	if size > 64<<10 {
		t.Errorf("1000 empty partitions take %d bytes", size)
	}
}

func BenchmarkEncode(b *testing.B) {
	for _, partitions := range []int32{1, 8} {
		b.Run(fmt.Sprint(int(partitions)*MaxProducers, " producers"), func(b *testing.B) {
			g := producersState(b, partitions)
			b.SetBytes(int64(len(g.Encode())))
			for b.Loop() {
				g.Encode()
			}
		})
	}
}

func BenchmarkDecodeGroup(b *testing.B) {
	for _, partitions := range []int32{1, 8} {
		b.Run(fmt.Sprint(int(partitions)*MaxProducers, " producers"), func(b *testing.B) {
			raw := producersState(b, partitions).Encode()
			b.SetBytes(int64(len(raw)))
			for b.Loop() {
				if _, err := DecodeGroup(raw); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkApply measures the state machine's cost of a batch, mostly its checksum with the
// applier's identity.
func BenchmarkApply(b *testing.B) {
	m := openMachine(b)
	entry := EncodeEntry(1, []Command{AppendCommand(testTP, makeBatch(batchSpec{size: 16 << 10}))})
	b.SetBytes(int64(len(entry)))
	for b.Loop() {
		if _, err := m.Apply(m.Index+1, entry); err != nil {
			b.Fatal(err)
		}
	}
}
