//go:build e2e

package harness

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestHarnessKafkaAlone shows that the harness itself works, without Lockstep:
// one broker, Kafka's own producer and consumer, kill -9, restart, and every
// acknowledged record read back at its offset.
func TestHarnessKafkaAlone(t *testing.T) {
	dir := RunDir(t)
	begin := time.Now()
	b := NewBroker(t, dir+"/kafka", 11)
	t.Logf("Apache Kafka %s: formatted and first start in %s", b.Dist.Version, time.Since(begin).Round(time.Millisecond))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	const topic, partitions, count = "alone", 3, 5000
	if err := CreateLocalTopic(ctx, b.Addr(), topic, partitions); err != nil {
		t.Fatal(err)
	}
	acks := VerifiableProducer(t, ctx, dir, b.Addr(), topic, count)

	b.Kill9(t)
	begin = time.Now()
	b.Restart(t)
	t.Logf("restart after kill -9 in %s", time.Since(begin).Round(time.Millisecond))

	d, err := ReadBroker(ctx, b.Addr(), topic, partitions)
	if err != nil {
		t.Fatal(err)
	}
	if got := d.Records(); got != count {
		t.Errorf("broker holds %d records, want %d", got, count)
	}
	if err := d.Gapless(); err != nil {
		t.Error(err)
	}
	if err := AcksAt(acks, d); err != nil {
		t.Error(err)
	}

	out, err := b.Dist.Tool(ctx, dir, "org.apache.kafka.tools.consumer.ConsoleConsumer",
		"--bootstrap-server", b.Addr(), "--topic", topic, "--from-beginning",
		"--max-messages", fmt.Sprint(count), "--timeout-ms", "30000")
	if err != nil {
		t.Fatal(err)
	}
	if got := len(strings.Fields(out)); got != count {
		t.Errorf("console consumer printed %d records, want %d", got, count)
	}
}

// TestHarnessWorkloadKafkaAlone runs the failover test's producers, consumers
// and checker against one bare broker that is killed once: what they report of
// Lockstep is only worth something if they report nothing of Kafka.
func TestHarnessWorkloadKafkaAlone(t *testing.T) {
	dir := RunDir(t)
	b := NewBroker(t, dir+"/kafka", 11)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	const topic, javaTopic, partitions = "alone", "alone-java", 3
	for _, name := range []string{topic, javaTopic} {
		if err := CreateLocalTopic(ctx, b.Addr(), name, partitions); err != nil {
			t.Fatal(err)
		}
	}
	java := StartJavaProducer(t, dir, []string{b.Addr()}, javaTopic, 100)
	consumer := StartCommitSync(t, dir, []string{b.Addr()}, topic)
	w := StartWorkload(t, []string{b.Addr()}, topic, partitions, 50*time.Millisecond, "before", "p2")
	if err := w.H.WaitAcks(ctx, partitions, time.Time{}, 50); err != nil {
		t.Fatal(err)
	}
	consumer.WaitFor(t, w.H, "before the kill", CommittedAfterLast)

	killed := time.Now()
	b.Kill9(t)
	b.Restart(t)
	served := time.Now()
	if err := w.H.WaitAcks(ctx, partitions, served, 20); err != nil {
		t.Fatal(err)
	}
	gap := w.H.WorstGap([]int32{0, 1, 2}, killed, time.Now())
	t.Logf("broker served %s after its kill, longest gap between acknowledgements %s", Ms(served.Sub(killed)), Ms(gap))
	if down := served.Sub(killed); gap < down/2 {
		t.Errorf("the broker was away for %s and the measured gap is %s", down, gap)
	}

	if err := w.StopProducing(ctx); err != nil {
		t.Fatal(err)
	}
	if err := w.WaitConsumed(ctx); err != nil {
		t.Errorf("consumer did not reach the last acknowledged record: %v", err)
	}
	n := w.H.acked("before")
	consumer.WaitFor(t, w.H, "after the kill", func(all []string) bool { return RecordsSeen(all, "before") == n })
	consumer.Stop(t)
	acks := java.Stop(t)
	d, err := ReadBroker(ctx, b.Addr(), topic, partitions)
	if err != nil {
		t.Fatal(err)
	}
	w.H.Check(map[int]Dump{1: d}, partitions).Report(t)
	if d, err = ReadBroker(ctx, b.Addr(), javaTopic, partitions); err != nil {
		t.Fatal(err)
	}
	CheckJava(t, acks, map[int]Dump{1: d})
}
