package examine

import (
	"io"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/brokertest"
)

// wantLikeKafka examines until there is a profile, as Health does.
func wantLikeKafka(t *testing.T, e *Examiner) {
	t.Helper()
	p, err := e.Examine(brokertest.Context(t))
	if err != nil {
		p = mustExamine(t, e)
	}
	if p.AppendMode != broker.Pipelined || p.Reason != "" || p.RefusedCodecs != nil {
		t.Errorf("%+v", p)
	}
}

// failProduce fails the next Produce with an error code.
func failProduce(c *kfake.Cluster, code int16) {
	c.ControlKey(int16(kmsg.Produce), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		resp := kreq.ResponseKind().(*kmsg.ProduceResponse)
		resp.Topics = []kmsg.ProduceResponseTopic{{Topic: broker.ScratchTopic,
			Partitions: []kmsg.ProduceResponseTopicPartition{{Partition: ByNode, ErrorCode: code, BaseOffset: -1}}}}
		return resp, nil, true
	})
}

// Kafka returns UNKNOWN_SERVER_ERROR for any exception. One says nothing about sequences.
func TestExamineMeetsAnException(t *testing.T) {
	c, addr := brokertest.New(t)
	failProduce(c, kerr.UnknownServerError.Code)
	wantLikeKafka(t, New(broker.Config{BootstrapServer: addr}, ByNode))
}

// Serial mode is permanent, so one wrong response must not cause it.
func TestExamineMeetsOneWrongResponse(t *testing.T) {
	for _, code := range []int16{0, kerr.OutOfOrderSequenceNumber.Code, kerr.InvalidProducerEpoch.Code} {
		c, addr := brokertest.New(t)
		failProduce(c, code)
		wantLikeKafka(t, New(broker.Config{BootstrapServer: addr}, ByNode))
	}
}

// A batch of an interrupted examination may be appended while the next one reads the log.
func TestExamineMeetsALateAppend(t *testing.T) {
	c, addr := brokertest.New(t)
	cfg := broker.Config{BootstrapServer: addr}
	killed := New(cfg, ByNode)
	mustExamine(t, killed)
	late := &examination{e: killed, ctx: brokertest.Context(t), appender: broker.NewAppender(cfg)}
	defer late.appender.Close()
	c.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.DropControl()
		c.SleepControl(func() {
			if !late.continues() {
				t.Error("the late batch was not appended")
			}
		})
		return nil, nil, false
	})
	wantLikeKafka(t, New(cfg, ByNode))
}

// A broker that lost its data may insist that a producer begins an empty log with sequence 0.
func TestExamineWipedBroker(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	e := New(broker.Config{BootstrapServer: r.Addr()}, ByNode)
	mustExamine(t, e)
	_, wiped := brokertest.New(t, kfake.MaxVersions(nil))
	r.Redirect(wiped)
	wantLikeKafka(t, e)
}

// If a client of the broker asks for a deleted scratch topic, Kafka creates it with one partition.
func TestExamineWithOnePartition(t *testing.T) {
	_, addr := brokertest.New(t, kfake.SeedTopics(1, broker.ScratchTopic))
	if p := mustExamine(t, New(broker.Config{BootstrapServer: addr}, ByNode)); p.AppendMode != broker.Pipelined {
		t.Errorf("%+v", p)
	}
}

// If the scratch topic's records are deleted, the broker still knows the producer's sequence.
func TestExaminePurgedTopic(t *testing.T) {
	_, addr := brokertest.New(t)
	cfg := broker.Config{BootstrapServer: addr}
	mustExamine(t, New(cfg, ByNode))
	if start, err := newAdmin(t, addr).DeleteRecords(brokertest.Context(t), broker.ScratchTopic, ByNode, -1); err != nil || start < 1 {
		t.Fatalf("purge: %d, %v", start, err)
	}
	wantLikeKafka(t, New(cfg, ByNode))
}

// hangUpOn closes the connection at each batch for which drop is true.
func hangUpOn(c *kfake.Cluster, drop func(*kmsg.RecordBatch) bool) {
	c.ControlKey(int16(kmsg.Produce), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		var b kmsg.RecordBatch
		if b.ReadFrom(kreq.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records) != nil || drop(&b) {
			return nil, io.EOF, true
		}
		return nil, nil, false
	})
}

// The test of a gap is repeated until it has an outcome.
func TestExamineInterruptedAtTheGap(t *testing.T) {
	c, addr := brokertest.New(t)
	last := int32(0)
	hangUpOn(c, func(b *kmsg.RecordBatch) bool {
		if b.ProducerID == scratchProducer && b.FirstSequence > last+1 {
			return true
		}
		last = b.FirstSequence
		return false
	})
	e := New(broker.Config{BootstrapServer: addr}, ByNode)
	for range maxLost - 1 {
		if p, err := e.Examine(brokertest.Context(t)); err == nil {
			t.Fatalf("a profile without the test of a gap: %+v", p)
		}
	}
	if p := mustExamine(t, e); p.AppendMode != broker.Serial {
		t.Errorf("%+v", p)
	}
}

// A broker that closes the connection at a codec loses that codec, not its place in the cluster.
func TestExamineHangsUpOnACodec(t *testing.T) {
	const gzip, zstd = 1, 4
	c, addr := brokertest.New(t)
	gzipped := 0
	hangUpOn(c, func(b *kmsg.RecordBatch) bool {
		if b.Attributes&7 == gzip {
			gzipped++
			return gzipped == 1
		}
		return b.Attributes&7 == zstd
	})
	p := mustExamine(t, New(broker.Config{BootstrapServer: addr}, ByNode))
	if p.AppendMode != broker.Pipelined || !slices.Equal(p.RefusedCodecs, []string{"zstd"}) {
		t.Errorf("%+v", p)
	}
}
