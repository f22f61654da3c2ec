package server

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

func (p *fakeProducer) Refused(b proxy.RefusedBatch, _ time.Time, done func(noted bool)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refused = append(p.refused, b)
	go done(!p.deposed)
}

func (*fuzzProducer) Refused(_ proxy.RefusedBatch, _ time.Time, done func(bool))    { go done(true) }
func (*countingCluster) Refused(_ proxy.RefusedBatch, _ time.Time, done func(bool)) { go done(true) }

// takeRefused returns what Refused was called with since the last call.
func (p *fakeProducer) takeRefused() (all []proxy.RefusedBatch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	all, p.refused = p.refused, nil
	return all
}

func batchOfProducer(sequence int32, values ...string) []byte {
	b := batchOf(values...)
	kafkawire.SetProducer(b, 7, 0, sequence)
	return b
}

// The cluster learns of refusals after which a client does not send the same sequences again.
func TestRefusalsForGoodAreNoted(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("small", 1, map[string]string{"max.message.bytes": "200"})
	large, other, java := strings.Repeat("x", 300), f.dialAs(0, ""), f.dialAs(3, "apache-kafka-java")
	garbled := batchOfProducer(0, "a")
	garbled[len(garbled)-1]++
	for name, c := range map[string]struct {
		client *rawClient
		batch  []byte
		code   *kerr.Error
		count  int32 // that is noted
	}{
		"too large":              {other, batchOfProducer(0, large, "a"), kerr.MessageTooLarge, 2},
		"Java cannot split it":   {java, batchOfProducer(0, large), kerr.MessageTooLarge, 1},
		"Java sends it in parts": {java, batchOfProducer(0, large, "a"), kerr.MessageTooLarge, 0},
		"clients retry":          {other, garbled, kerr.CorruptMessage, 0},
		"no producer id":         {other, batchOf(large), kerr.MessageTooLarge, 0},
	} {
		var want []proxy.RefusedBatch
		if c.count > 0 {
			want = append(want, proxy.RefusedBatch{Partition: f.cluster.View().Topics.Named("small").At(0), Producer: 7, Count: c.count})
		}
		code := do[*kmsg.ProduceResponse](c.client, 9, produceTo("small", 0, c.batch)).Topics[0].Partitions[0].ErrorCode
		if got := f.producer.takeRefused(); code != c.code.Code || !slices.Equal(got, want) {
			t.Errorf("%s: code %d, noted %+v", name, code, got)
		}
	}
	f.producer.mu.Lock()
	f.producer.deposed = true
	f.producer.mu.Unlock()
	if code := do[*kmsg.ProduceResponse](other, 9, produceTo("small", 0, batchOfProducer(0, large))).Topics[0].Partitions[0].ErrorCode; code != kerr.NotLeaderForPartition.Code {
		t.Errorf("a refusal that the next leader may not know: code %d", code)
	}
}

// Batches that a client may not write cost the cluster nothing until it may.
func TestDenialsAreNotedWithThePermission(t *testing.T) {
	noted := new(fakeProducer)
	p := &produceState{r: &request{c: &conn{srv: &Server{producer: noted}}}}
	topic := &proxy.Topic{ID: 3}
	for _, c := range []struct {
		sequence int32
		code     *kerr.Error
	}{{0, kerr.TopicAuthorizationFailed}, {2, kerr.TopicAuthorizationFailed}, {4, kerr.NotLeaderForPartition}, {6, kerr.TopicAuthorizationFailed}} {
		p.noteDenial(topic, batchOfProducer(c.sequence, "a", "b"), &kmsg.ProduceResponseTopicPartition{ErrorCode: c.code.Code})
	}
	if got := noted.takeRefused(); got != nil {
		t.Errorf("without the permission: %+v", got)
	}
	p.replicateDenials(topic.At(0))
	p.replicateDenials(topic.At(0))
	if got := noted.takeRefused(); !slices.Equal(got, []proxy.RefusedBatch{{Partition: topic.At(0), Producer: 7, Count: 4}}) {
		t.Errorf("with it: %+v", got)
	}
}
