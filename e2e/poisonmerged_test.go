//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// A partition merges nothing for a while after a truncation, so each try has its own.
const poisonPartitions = 8

// TestPoisonedPart: every broker refuses a merged batch because of one part. Only that part's
// producer gets the fatal error, when it sends its batch again. Its neighbours, idempotent or
// not, get errors after which they may send again, and each of their records is stored once.
func TestPoisonedPart(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: &harness.Sabotaged})
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	const partitions = poisonPartitions
	c.CreateTopic(c.Node(1), poisonTopic, partitions)
	for _, n := range c.Nodes {
		waitLevel(n, t, newestLevel)
	}
	r := &poisonRun{t: t, ctx: ctx, c: c}
	r.w = harness.StartWorkloadWith(t, uncompressed, c.Bootstrap(), poisonTopic, partitions, 50*time.Millisecond, "p1", "p2")
	left := []partPoison{{at: 4, idempotent: true}, {at: 7, idempotent: true}, {at: 3, gzip: true}}
	for partition := int32(0); len(left) > 0; partition++ {
		if partition == partitions {
			t.Fatalf("%+v: the guilty batch was never merged behind an innocent one", left[0])
		}
		if err := r.w.H.WaitAcks(ctx, partitions, time.Now(), 10); err != nil {
			t.Fatal(err)
		}
		if left[0].partition = partition; r.poisonPart(left[0]) {
			left = left[1:]
		}
	}
	if err := r.w.StopProducing(ctx); err != nil {
		t.Fatalf("wait for the last answers: %v", err)
	}
	if sent, acked := r.w.H.Counts(); acked != sent {
		t.Errorf("%d of %d innocent records were acknowledged", acked, sent)
	}
	if err := r.w.WaitConsumed(ctx); err != nil {
		t.Errorf("consumer did not reach the last acknowledged record: %v", err)
	}
	c.WaitBrokersHold(c.Nodes, poisonTopic, r.w.H.Ends())
	r.w.H.Check(c.ReadBrokers(c.Nodes, poisonTopic, partitions), partitions).Report(t)
	c.Verify()
}

// partPoison says how the guilty one of eight batches comes.
type partPoison struct {
	partition        int32
	at               int
	idempotent, gzip bool
}

// sentPart is the batch of one producer.
type sentPart struct {
	name    string // empty for the guilty one
	counter int
	raw     []byte
}

// parts returns eight batches of as many producers, of which every other is idempotent.
func (r *poisonRun) parts(p partPoison) (parts []sentPart) {
	r.t.Helper()
	for i := range 8 {
		part, b := sentPart{}, harness.FixedBatch(poisonMarker)
		if i != p.at {
			part.name = fmt.Sprintf("neighbour-%d-%d", p.partition, i)
			part.counter = r.w.H.Sent(part.name, p.partition)
			b.Values = []string{harness.Payload(part.name, part.counter, p.partition)}
		}
		if i != p.at && i%2 == 0 || i == p.at && p.idempotent {
			id, err := harness.ProducerID(r.ctx, r.c.Node(1).KafkaAddr())
			if err != nil {
				r.t.Fatal(err)
			}
			b.ProducerID, b.Epoch, b.Sequence = id, 0, 0
		}
		part.raw = b.Fixed(func(rb *kmsg.RecordBatch) {
			if i == p.at {
				rb.Records[len(rb.Records)-1] = 1 // -1 headers: a record that can be moved, but not read
			}
			if p.gzip {
				rb.Attributes, rb.Records = 1, harness.Gzipped(rb.Records)
			}
			if p.gzip && i == p.at {
				rb.Records = gzipNamed(poisonMarker, rb.Records)
			}
		})
		parts = append(parts, part)
	}
	return parts
}

// gzipNamed puts a file name into a gzip header that has none.
func gzipNamed(name string, stream []byte) []byte {
	const headerBytes, hasName = 10, 1 << 3
	stream[3] |= hasName
	return slices.Concat(stream[:headerBytes], []byte(name+"\x00"), stream[headerBytes:])
}

// poisonPart sends the batches at once, and again as clients do, until each has its response. It
// reports whether the batch before the guilty one was taken out with it: then they were merged,
// for a truncation leaves all that is before the refused batch.
func (r *poisonRun) poisonPart(p partPoison) (merged bool) {
	t := r.t
	t.Helper()
	parts := r.parts(p)
	for attempt := 0; len(parts) > 0; attempt++ {
		if attempt == 20 {
			t.Fatalf("%+v: %d batches have no final answer after %d attempts", p, len(parts), attempt)
		}
		var again []sentPart
		for i, got := range r.burst(p.partition, parts) {
			part, err := parts[i], kerr.ErrorForCode(got.ErrorCode)
			switch {
			case errors.Is(err, kerr.NotLeaderForPartition):
				again = append(again, part)
				merged = merged || attempt == 0 && i == p.at-1
			case part.name != "" && err == nil:
				r.w.H.Ack(part.name, part.counter, got.BaseOffset, time.Now())
			case part.name != "":
				t.Fatalf("%+v: the innocent %s was answered %v", p, part.name, err)
			case !errors.Is(err, kerr.InvalidRecord):
				t.Fatalf("%+v: the guilty producer was answered %v", p, err)
			}
		}
		t.Logf("%+v: attempt %d: %d of %d batches are to be sent again", p, attempt+1, len(again), len(parts))
		parts = again
	}
	return merged
}

func (r *poisonRun) burst(partition int32, parts []sentPart) []kmsg.ProduceResponseTopicPartition {
	r.t.Helper()
	var batches [][]byte
	for _, part := range parts {
		batches = append(batches, part.raw)
	}
	var conn harness.KeptConn
	harness.WaitFor(r.t, "a leader", 30*time.Second, func(ctx context.Context) (err error) {
		conn.Addr, err = r.c.LeaderAddr(ctx, poisonTopic, partition, poisonPartitions)
		return err
	})
	defer conn.Close()
	answers, err := conn.Burst(r.ctx, harness.TopicPartition{Topic: poisonTopic, Partition: partition}, 25*time.Second, batches...)
	if err != nil {
		r.t.Fatal(err)
	}
	return answers
}
