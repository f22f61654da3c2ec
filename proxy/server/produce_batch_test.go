package server

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/upstream"
)

// TestMinInSyncReplicas: with too few replicas in sync a batch with acks -1 is refused before it
// is appended. Other acks are accepted.
func TestMinInSyncReplicas(t *testing.T) {
	f := newFixture(t, nil)
	for _, least := range []string{"1", "2", "3", "9"} {
		f.createTopic("min-"+least, 1, map[string]string{"min.insync.replicas": least})
	}
	f.createTopic("plain", 1, nil)
	c := f.dial()
	for _, tc := range []struct {
		topic  string
		inSync []int32
		acks   int16
		code   int16
	}{
		{"min-3", []int32{1, 2, 3}, -1, 0},
		{"min-3", []int32{1, 2}, -1, kerr.NotEnoughReplicas.Code},
		{"min-3", []int32{1, 2}, 1, 0},
		{"min-2", []int32{1, 2}, -1, 0},
		{"min-2", []int32{1}, -1, kerr.NotEnoughReplicas.Code},
		{"min-1", []int32{1}, -1, 0},
		{"min-9", []int32{1, 2, 3}, -1, 0}, // no more than there are replicas
		{"min-9", []int32{1, 3}, -1, kerr.NotEnoughReplicas.Code},
		{"plain", []int32{1}, -1, 0},
	} {
		f.cluster.update(func(v *proxy.View) {
			topic := *v.Topics.Named(tc.topic)
			topic.Partitions = []proxy.Partition{{Leader: 1, Replicas: []int32{1, 2, 3}, ISR: tc.inSync}}
			v.Topics.Put(&topic)
		})
		before := f.producer.appended()
		req := produceTo(tc.topic, 0, batchOf("a"))
		req.Acks = tc.acks
		p := do[*kmsg.ProduceResponse](c, 9, req).Topics[0].Partitions[0]
		appended := f.producer.appended() - before
		if p.ErrorCode != tc.code || (appended == 1) != (tc.code == 0) {
			t.Errorf("%s with %v in sync, acks %d: code %d, %d appended, want %d", tc.topic, tc.inSync, tc.acks, p.ErrorCode, appended, tc.code)
		}
	}
}

// A witness counts for min.insync.replicas, although clients see two replicas.
func TestMinInSyncReplicasWithAWitness(t *testing.T) {
	f := newFixture(t, nil)
	c := f.dial()
	for i, tc := range []struct {
		least   string
		inSync  []int32
		witness bool
		code    int16
	}{
		{"2", []int32{1}, true, 0},
		{"2", []int32{1}, false, kerr.NotEnoughReplicas.Code},
		{"2", []int32{1, 2}, false, 0},
		{"3", []int32{1, 2}, true, 0},
		{"3", []int32{1, 2}, false, kerr.NotEnoughReplicas.Code},
	} {
		name := string(rune('a' + i))
		f.createTopic(name, 1, map[string]string{"min.insync.replicas": tc.least})
		f.cluster.update(func(v *proxy.View) {
			topic := *v.Topics.Named(name)
			topic.Partitions = []proxy.Partition{{Leader: 1, Replicas: []int32{1, 2}, ISR: tc.inSync, WitnessIsReplica: true, WitnessInSync: tc.witness}}
			v.Topics.Put(&topic)
		})
		req := produceTo(name, 0, batchOf("a"))
		req.Acks = -1
		if got := do[*kmsg.ProduceResponse](c, 9, req).Topics[0].Partitions[0].ErrorCode; got != tc.code {
			t.Errorf("%+v: code %d", tc, got)
		}
	}
}

// TestStoredForm: batches are appended with the topic's codec, or with the leader's time, which
// the client is told.
func TestStoredForm(t *testing.T) {
	f := newFixture(t, nil)
	c := f.dial()
	before := checkMemory.InUse()
	for i, codec := range []string{"uncompressed", "gzip", "snappy", "lz4", "zstd", "producer"} {
		f.createTopic(codec, 1, map[string]string{"compression.type": codec, "compression.zstd.level": "9", "compression.gzip.level": "1"})
		sent := batchOf(strings.Repeat("x", 1000))
		p := do[*kmsg.ProduceResponse](c, 9, produceTo(codec, 0, sent)).Topics[0].Partitions[0]
		calls := f.producer.taken()
		b := kafkawire.Batch(calls[len(calls)-1].batch)
		if p.ErrorCode != 0 || p.LogAppendTime != -1 || b.Codec() != int8(i%5) || i%5 != 0 && len(b) > 200 {
			t.Errorf("%s: %+v, codec %d, %d bytes", codec, p, b.Codec(), len(b))
		}
	}
	f.createTopic("stamped", 1, map[string]string{"message.timestamp.type": "LogAppendTime", "message.timestamp.before.max.ms": "1"})
	old := batchOf("a")
	for i := range 8 {
		old[27+i], old[35+i] = 0, 0 // both timestamps: 1970
	}
	begun := time.Now().UnixMilli()
	p := do[*kmsg.ProduceResponse](c, 9, produceTo("stamped", 0, sealBatch(old))).Topics[0].Partitions[0]
	calls := f.producer.taken()
	b := kafkawire.Batch(calls[len(calls)-1].batch)
	if p.ErrorCode != 0 || p.LogAppendTime < begun || p.LogAppendTime > time.Now().UnixMilli() || b.MaxTimestamp() != p.LogAppendTime || b.BaseTimestamp() != p.LogAppendTime {
		t.Errorf("stamped: %+v, times %d and %d", p, b.BaseTimestamp(), b.MaxTimestamp())
	}
	// Alone, and beside a partition that is led elsewhere.
	f.createTopic("elsewhere", 1, nil)
	f.cluster.setLeader("elsewhere", 0, 2)
	for _, parts := range [][]fetchPart{{{name: "stamped"}}, {{name: "stamped"}, {name: "elsewhere"}}} {
		shown, _, err := kafkawire.ParseBatch(fetched(do[*kmsg.FetchResponse](c, 11, fetchOf(0, parts...)))[partitionKey{"stamped", 0}].RecordBatches)
		if err != nil || !shown.TimestampTypeAppend() || shown.MaxTimestamp() != p.LogAppendTime || !shown.ChecksumOK() {
			t.Errorf("%d partitions: attributes %#x, time %d, %v", len(parts), shown.Attributes(), shown.MaxTimestamp(), err)
		}
	}
	eventually(t, "what the batches held", func() bool { return checkMemory.InUse() == before })
}

// TestTimestampTypeAfterASwitch: after a topic begins to use the leader's time, each batch is
// shown with its own type, also in a large response.
func TestTimestampTypeAfterASwitch(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("switched", 1, nil)
	c := f.dial()
	write := func() {
		t.Helper()
		if p := do[*kmsg.ProduceResponse](c, 9, produceTo("switched", 0, batchOf(strings.Repeat("x", upstream.MinStream)))).Topics[0].Partitions[0]; p.ErrorCode != 0 {
			t.Fatalf("code %d", p.ErrorCode)
		}
	}
	write()
	f.cluster.update(func(v *proxy.View) {
		topic := *v.Topics.Named("switched")
		topic.Config = map[string]string{"message.timestamp.type": "LogAppendTime"}
		v.Topics.Put(&topic)
	})
	write()
	records := fetched(do[*kmsg.FetchResponse](c, 11, fetchOf(0, fetchPart{name: "switched"})))[partitionKey{"switched", 0}].RecordBatches
	for _, stamped := range []bool{false, true} {
		b, rest, err := kafkawire.ParseBatch(records)
		if err != nil || b.TimestampTypeAppend() != stamped || !b.ChecksumOK() {
			t.Fatalf("stamped by the leader: %t; %v, attributes %#x", stamped, err, b.Attributes())
		}
		records = rest
	}
}

// TestMemoryOfChecks: a check that needs more than the limit takes all of it, and a request does
// not wait for memory that it holds.
func TestMemoryOfChecks(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("grown", 60, map[string]string{"compression.type": "uncompressed", "max.message.bytes": "2147483647"})
	lim := kafkawire.Limits{Compression: kafkawire.Compression{Set: true, Codec: 4, Level: kafkawire.DefaultLevel}}
	small, rejection := kafkawire.CheckProduce(batchOf(strings.Repeat("x", 100_000)), lim)
	if rejection != nil {
		t.Fatal(rejection)
	}
	req := produceTo("grown", 0, small)
	for p := range int32(59) {
		addProduce(req, "grown", p+1, small)
	}
	for key, p := range produced(do[*kmsg.ProduceResponse](f.dial(), 9, req)) {
		if p.ErrorCode != 0 {
			t.Errorf("%v: code %d", key, p.ErrorCode)
		}
	}
}

// TestPanicHoldsNoMemory: a batch on which a check panics ends its connection, and holds no memory
// afterwards.
func TestPanicHoldsNoMemory(t *testing.T) {
	before := checkMemory.InUse()
	p := &produceState{r: &request{c: &conn{}, Conn: &client.Conn{Context: t.Context()}}}
	if err := p.hold(1 << 20); err != nil {
		t.Fatal(err)
	}
	func() {
		defer func() {
			if recover() == nil {
				t.Error("a check without a server did not panic")
			}
		}()
		_, _ = p.check(nil, 0, nil)
	}()
	if now := checkMemory.InUse(); now != before {
		t.Errorf("%d bytes are held, before %d", now, before)
	}
}
