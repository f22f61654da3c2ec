//go:build e2e

package protocol

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/e2e/harness"
)

// Kafka's error codes that the test expects.
var (
	outOfOrder = kerr.OutOfOrderSequenceNumber.Code
	badEpoch   = kerr.InvalidProducerEpoch.Code
)

// TestKafkaKeepsItsPromises holds a real broker to what the applier is built
// on: how it responds to repeated, missing and unknown sequences of a producer id,
// before and after it was stopped and killed. A Kafka release that responds
// otherwise fails here first.
func TestKafkaKeepsItsPromises(t *testing.T) {
	b := harness.NewBroker(t, harness.RunDir(t)+"/kafka", 11)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	const topic = "facts"
	if err := harness.CreateLocalTopic(ctx, b.Addr(), topic, 3); err != nil {
		t.Fatal(err)
	}
	f := &facts{t: t, ctx: ctx, b: b, topic: topic}

	const reserved = int64(1) << 50 // no InitProducerId ever gave this id away
	f.send("a first sequence of 1000 on an empty partition", 0, reserved, 0, 1000, 2, 0, 0)
	f.send("the next sequence", 0, reserved, 0, 1002, 1, 2, 0)
	f.send("a repeat of the first batch", 0, reserved, 0, 1000, 2, 0, 0)
	f.send("a gap", 0, reserved, 0, 1004, 1, -1, outOfOrder)
	for i := range int32(5) {
		f.send("five more batches", 0, reserved, 0, 1003+i, 1, int64(3+i), 0)
	}
	f.send("a repeat of the sixth last batch, which the broker has forgotten", 0, reserved, 0, 1002, 1, -1, outOfOrder)
	f.send("a higher epoch starting at 0", 0, reserved, 1, 0, 1, 8, 0)
	f.send("the older epoch", 0, reserved, 0, 1008, 1, -1, badEpoch)
	f.send("the last sequence before the wrap, on another partition", 1, reserved, 0, 1<<31-1, 1, 0, 0)
	f.send("the sequence after the wrap", 1, reserved, 0, 0, 1, 1, 0)

	epoch := f.leaderEpoch()
	for round, how := range []string{"SIGTERM", "kill -9", "kill -9"} {
		if how == "SIGTERM" {
			b.Stop(t)
		} else {
			b.Kill9(t)
		}
		begin := time.Now()
		b.Restart(t)
		now := f.leaderEpoch()
		t.Logf("after %s: served again in %s, leader epoch %d -> %d", how, time.Since(begin).Round(time.Millisecond), epoch, now)
		if now <= epoch {
			t.Errorf("after %s: leader epoch %d, was %d; want it higher", how, now, epoch)
		}
		epoch = now
		// Each round leaves one batch behind, killed right after its response.
		seq, offset := int32(1+round), int64(9+round)
		f.send("a repeat after "+how, 0, reserved, 1, seq-1, 1, offset-1, 0)
		f.send("a gap after "+how, 0, reserved, 1, seq+1, 1, -1, outOfOrder)
		f.send("the next sequence after "+how, 0, reserved, 1, seq, 1, offset, 0)
	}
	d, err := harness.ReadBroker(ctx, b.Addr(), topic, 3)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Gapless(); err != nil {
		t.Error(err)
	}
	if len(d[0]) != 12 || len(d[1]) != 2 || len(d[2]) != 0 {
		t.Errorf("partitions hold %d, %d and %d records, want 12, 2 and 0", len(d[0]), len(d[1]), len(d[2]))
	}
}

type facts struct {
	t     *testing.T
	ctx   context.Context
	b     *harness.Broker
	topic string
}

// send produces count records with the given identity and compares the response;
// wantBase counts only when wantCode is 0.
func (f *facts) send(what string, partition int32, id int64, epoch int16, seq int32, count int, wantBase int64, wantCode int16) {
	f.t.Helper()
	b := harness.Batch{ProducerID: id, Epoch: epoch, Sequence: seq}
	for i := range count {
		b.Values = append(b.Values, fmt.Sprintf("%d/%d", seq, i))
	}
	base, code, err := harness.RawProduce(f.ctx, f.b.Addr(), f.topic, partition, b)
	if err != nil {
		f.t.Fatalf("%s: %v", what, err)
	}
	if code != wantCode || code == 0 && base != wantBase {
		f.t.Errorf("%s: base offset %d, error %v; want base offset %d, error %v",
			what, base, kerr.ErrorForCode(code), wantBase, kerr.ErrorForCode(wantCode))
	}
}

func (f *facts) leaderEpoch() int32 {
	f.t.Helper()
	epochs, err := harness.LeaderEpochs(f.ctx, f.b.Addr(), f.topic)
	if err != nil {
		f.t.Fatal(err)
	}
	return epochs[0]
}
