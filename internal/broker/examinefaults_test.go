package broker

import (
	"io"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// wantLikeKafka examines until there is a profile, as Health does.
func wantLikeKafka(t *testing.T, e *Examiner) {
	t.Helper()
	p, err := e.Examine(testContext(t))
	if err != nil {
		p = mustExamine(t, e)
	}
	if p.AppendMode != Pipelined || p.Reason != "" || p.RefusedCodecs != nil {
		t.Errorf("%+v", p)
	}
}

// failProduce answers the next Produce with an error code.
func failProduce(c *kfake.Cluster, code int16) {
	c.ControlKey(int16(kmsg.Produce), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		resp := kreq.ResponseKind().(*kmsg.ProduceResponse)
		resp.Topics = []kmsg.ProduceResponseTopic{{Topic: ScratchTopic,
			Partitions: []kmsg.ProduceResponseTopicPartition{{Partition: ScratchOfNode, ErrorCode: code, BaseOffset: -1}}}}
		return resp, nil, true
	})
}

// Kafka answers UNKNOWN_SERVER_ERROR for any exception. One says nothing about sequences.
func TestExamineMeetsAnException(t *testing.T) {
	c, addr := newBroker(t)
	failProduce(c, kerr.UnknownServerError.Code)
	wantLikeKafka(t, NewExaminer(Config{BootstrapServer: addr}, ScratchOfNode))
}

// A batch of an interrupted examination may be appended while the next one reads the log.
func TestExamineMeetsALateAppend(t *testing.T) {
	c, addr := newBroker(t)
	cfg := Config{BootstrapServer: addr}
	killed := NewExaminer(cfg, ScratchOfNode)
	mustExamine(t, killed)
	late := &examination{e: killed, ctx: testContext(t), appender: newAppender(t, cfg)}
	c.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.DropControl()
		c.SleepControl(func() {
			if !late.continues() {
				t.Error("the late batch was not appended")
			}
		})
		return nil, nil, false
	})
	wantLikeKafka(t, NewExaminer(cfg, ScratchOfNode))
}

// A broker that lost its data may insist that a producer begins an empty log with sequence 0.
func TestExamineWipedBroker(t *testing.T) {
	_, addr := newBroker(t)
	r := newRelay(t, addr)
	e := NewExaminer(Config{BootstrapServer: r.addr()}, ScratchOfNode)
	mustExamine(t, e)
	_, wiped := newBroker(t, kfake.MaxVersions(nil))
	r.redirect(wiped)
	wantLikeKafka(t, e)
}

// If a client of the broker asks for a deleted scratch topic, Kafka creates it with one partition.
func TestExamineWithOnePartition(t *testing.T) {
	_, addr := newBroker(t, kfake.SeedTopics(1, ScratchTopic))
	if p := mustExamine(t, NewExaminer(Config{BootstrapServer: addr}, ScratchOfNode)); p.AppendMode != Pipelined {
		t.Errorf("%+v", p)
	}
}

// If the scratch topic's records are deleted, the broker still knows the producer's sequence.
func TestExaminePurgedTopic(t *testing.T) {
	_, addr := newBroker(t)
	cfg := Config{BootstrapServer: addr}
	mustExamine(t, NewExaminer(cfg, ScratchOfNode))
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: ScratchTopic,
		Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: ScratchOfNode, Offset: -1}}}}
	if resp, err := req.RequestWith(testContext(t), newAdmin(t, addr).caller); err != nil || resp.Topics[0].Partitions[0].LowWatermark < 1 {
		t.Fatalf("purge: %+v, %v", resp, err)
	}
	wantLikeKafka(t, NewExaminer(cfg, ScratchOfNode))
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
	c, addr := newBroker(t)
	last := int32(0)
	hangUpOn(c, func(b *kmsg.RecordBatch) bool {
		if b.ProducerID == scratchProducer && b.FirstSequence > last+1 {
			return true
		}
		last = b.FirstSequence
		return false
	})
	e := NewExaminer(Config{BootstrapServer: addr}, ScratchOfNode)
	for range maxLost - 1 {
		if p, err := e.Examine(testContext(t)); err == nil {
			t.Fatalf("a profile without the test of a gap: %+v", p)
		}
	}
	if p := mustExamine(t, e); p.AppendMode != Serial {
		t.Errorf("%+v", p)
	}
}

// A broker that closes the connection at a codec loses that codec, not its place in the cluster.
func TestExamineHangsUpOnACodec(t *testing.T) {
	const gzip, zstd = 1, 4
	c, addr := newBroker(t)
	gzipped := 0
	hangUpOn(c, func(b *kmsg.RecordBatch) bool {
		if b.Attributes&7 == gzip {
			gzipped++
			return gzipped == 1
		}
		return b.Attributes&7 == zstd
	})
	p := mustExamine(t, NewExaminer(Config{BootstrapServer: addr}, ScratchOfNode))
	if p.AppendMode != Pipelined || !slices.Equal(p.RefusedCodecs, []string{"zstd"}) {
		t.Errorf("%+v", p)
	}
}
