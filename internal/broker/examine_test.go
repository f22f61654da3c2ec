package broker

import (
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/demo/weakbroker"
	"lockstep/kafkawire"
)

// weaken starts a weakening proxy in front of a broker.
func weaken(t *testing.T, addr string, weak ...weakbroker.Weakness) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := weakbroker.Serve(ln, addr, weak...)
	t.Cleanup(f.Close)
	return ln.Addr().String()
}

func mustExamine(t *testing.T, e *Examiner) *Profile {
	t.Helper()
	p, err := e.Examine(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// The append mode depends on how the broker treats a producer's batches.
func TestExamine(t *testing.T) {
	for _, c := range []struct {
		name string
		weak []weakbroker.Weakness
		way  AppendMode
		says string
	}{
		{"as Kafka", nil, Pipelined, ""},
		{"checks late", []weakbroker.Weakness{weakbroker.Sequences}, Serial, "a repeated batch: it returned DUPLICATE_SEQUENCE_NUMBER"},
		{"says nothing", []weakbroker.Weakness{weakbroker.Sequences, weakbroker.Silent}, Serial, "a repeated batch: it responded without an offset"},
		{"everything", weakbroker.All, Serial, "a repeated batch"},
		{"codecs", []weakbroker.Weakness{weakbroker.Codecs}, Pipelined, ""},
		{"settings and ids", []weakbroker.Weakness{weakbroker.NoSettings, weakbroker.NoTopicIDs, weakbroker.NoDelete}, Pipelined, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, addr := newBroker(t)
			cfg := Config{BootstrapServer: weaken(t, addr, c.weak...)}
			node, doctor := NewExaminer(cfg, ScratchOfNode), NewExaminer(cfg, ScratchOfDoctor)
			for range 3 {
				for _, e := range []*Examiner{node, doctor} {
					p := mustExamine(t, e)
					if p.AppendMode != c.way || !strings.HasPrefix(p.Reason, c.says) || (c.says == "") != (p.Reason == "") {
						t.Fatalf("%+v", p)
					}
					// A slow machine may make any broker in serial mode look like that.
					if want := slices.Contains(c.weak, weakbroker.WaitsEach); p.WaitsPerPartition != want && (want || c.way == Pipelined) {
						t.Fatalf("waits per partition: %t", p.WaitsPerPartition)
					}
					if p.NoTimeSearch != slices.Contains(c.weak, weakbroker.NoTimeSearch) {
						t.Fatalf("no search by timestamp: %t", p.NoTimeSearch)
					}
					if refuses := slices.Contains(c.weak, weakbroker.Codecs); refuses != (strings.Join(p.RefusedCodecs, ",") == "snappy,lz4") || !refuses && p.RefusedCodecs != nil {
						t.Fatalf("refused codecs: %v", p.RefusedCodecs)
					}
				}
			}
			if p := mustExamine(t, NewExaminer(cfg, ScratchOfNode)); p.AppendMode != c.way { // the node was restarted
				t.Errorf("the next process: %+v", p)
			}
		})
	}
}

// An examination after a restart notices that the broker forgot its producers. The mode
// then stays serial.
func TestExamineAfterRestart(t *testing.T) {
	_, addr := newBroker(t)
	r := newRelay(t, weaken(t, addr, weakbroker.Forgets))
	e := NewExaminer(Config{BootstrapServer: r.addr()}, ScratchOfNode)
	for range 2 {
		if p := mustExamine(t, e); p.AppendMode != Pipelined {
			t.Fatalf("before its restart: %+v", p)
		}
	}
	r.redirect(weaken(t, addr, weakbroker.Forgets))
	if p := mustExamine(t, e); p.AppendMode != Serial || !strings.HasPrefix(p.Reason, "the next batch of a producer") {
		t.Errorf("after its restart: %+v", p)
	}
	r.redirect(addr) // it behaves now, but its sequences are not known to it
	if p := mustExamine(t, NewExaminer(Config{BootstrapServer: r.addr()}, ScratchOfNode)); p.AppendMode != Serial {
		t.Errorf("written to one by one before: %+v", p)
	}
}

// If the broker refuses to create the scratch topic, the node treats it like Kafka.
func TestExamineIsRefused(t *testing.T) {
	c, addr := newBroker(t)
	c.ControlKey(int16(kmsg.CreateTopics), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := kreq.ResponseKind().(*kmsg.CreateTopicsResponse)
		topic := kmsg.NewCreateTopicsResponseTopic()
		topic.Topic, topic.ErrorCode = ScratchTopic, 44 // POLICY_VIOLATION
		resp.Topics = append(resp.Topics, topic)
		return resp, nil, true
	})
	p := mustExamine(t, NewExaminer(Config{BootstrapServer: addr}, ScratchOfNode))
	if p.AppendMode != Pipelined || !strings.Contains(p.Reason, "POLICY_VIOLATION") {
		t.Errorf("%+v", p)
	}
}

// In serial mode the broker stores batches without a producer id that it could check, and the
// reader returns them as they were committed.
func TestMaskedProducer(t *testing.T) {
	_, addr := newBroker(t, kfake.SeedTopics(1, "masked"))
	a := newAppender(t, Config{BootstrapServer: addr})
	a.SetMode(Serial)
	s, r := mustSession(t, a), newReader(t, addr)
	if s.Fences() {
		t.Error("the session fences")
	}
	for i, size := range []int{10, 100 << 10} {
		batch := makeBatch(int32(i), 1, size)
		if res := mustAppend(t, s, 0, batch); res.Err != nil || res.Code != 0 || res.BaseOffset != int64(i) {
			t.Fatalf("%+v", res)
		}
		got, err := r.LastBatch(testContext(t), testTopic, 0, int64(i)+1)
		if err != nil || !sameBatch(got, batch) {
			t.Errorf("%d bytes: read back changed, %v", size, err)
		}
		stored, err := r.lastAsStored(testContext(t), testTopic, 0, int64(i)+1)
		if err != nil {
			t.Fatal(err)
		}
		if b := kafkawire.Batch(stored); !b.ChecksumOK() || b.ProducerID() != ^int64(applierPID) {
			t.Errorf("stored with producer %d, checksum right: %v", b.ProducerID(), b.ChecksumOK())
		}
	}
}
