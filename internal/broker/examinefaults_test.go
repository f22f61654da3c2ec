package broker

import (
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
