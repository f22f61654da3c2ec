package examine

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/brokertest"
	"lockstep/internal/testkit/weakbroker"
)

func mustExamine(t *testing.T, e *Examiner) *broker.Profile {
	t.Helper()
	p, err := e.Examine(brokertest.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// simulatedBroker starts a broker inside synctest.Test. The examination measures how long a Fetch waits, and in simulated time a busy
// machine adds nothing to that.
func simulatedBroker(t *testing.T, weak ...weakbroker.Weakness) (*kfake.Cluster, broker.Config) {
	c, network := brokertest.Simulated(t, weak...)
	return c, broker.Config{BootstrapServer: brokertest.SimulatedAddr, Network: network}
}

// The append mode depends on how the broker treats a producer's batches.
func TestExamine(t *testing.T) {
	for _, c := range []struct {
		name string
		weak []weakbroker.Weakness
		way  broker.AppendMode
		says string
	}{
		{"as Kafka", nil, broker.Pipelined, ""},
		{"checks late", []weakbroker.Weakness{weakbroker.Sequences}, broker.Serial, "a repeated batch: it returned DUPLICATE_SEQUENCE_NUMBER"},
		{"says nothing", []weakbroker.Weakness{weakbroker.Sequences, weakbroker.Silent}, broker.Serial, "a repeated batch: it responded without an offset"},
		{"everything", weakbroker.All, broker.Serial, "a repeated batch"},
		{"codecs", []weakbroker.Weakness{weakbroker.Codecs}, broker.Pipelined, ""},
		{"settings and ids", []weakbroker.Weakness{weakbroker.NoSettings, weakbroker.NoTopicIDs, weakbroker.NoDelete}, broker.Pipelined, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, cfg := simulatedBroker(t, c.weak...)
				node, doctor := New(cfg, ByNode), New(cfg, ByDoctor)
				for range 3 {
					for _, e := range []*Examiner{node, doctor} {
						p := mustExamine(t, e)
						if p.AppendMode != c.way || !strings.HasPrefix(p.Reason, c.says) || (c.says == "") != (p.Reason == "") {
							t.Fatalf("%+v", p)
						}
						if p.WaitsPerPartition != slices.Contains(c.weak, weakbroker.WaitsEach) {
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
				if p := mustExamine(t, New(cfg, ByNode)); p.AppendMode != c.way { // the node was restarted
					t.Errorf("the next process: %+v", p)
				}
			})
		})
	}
}

// An examination after a restart notices that the broker forgot its producers. The mode
// then stays serial.
func TestExamineAfterRestart(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, brokertest.Weaken(t, addr, weakbroker.Forgets))
	e := New(broker.Config{BootstrapServer: r.Addr()}, ByNode)
	for range 2 {
		if p := mustExamine(t, e); p.AppendMode != broker.Pipelined {
			t.Fatalf("before its restart: %+v", p)
		}
	}
	r.Redirect(brokertest.Weaken(t, addr, weakbroker.Forgets))
	if p := mustExamine(t, e); p.AppendMode != broker.Serial || !strings.HasPrefix(p.Reason, "the next batch of a producer") {
		t.Errorf("after its restart: %+v", p)
	}
	r.Redirect(addr) // it behaves now, but its sequences are not known to it
	if p := mustExamine(t, New(broker.Config{BootstrapServer: r.Addr()}, ByNode)); p.AppendMode != broker.Serial {
		t.Errorf("written to one by one before: %+v", p)
	}
}

// The mode is the broker's, not the address's: an empty broker in its place is examined anew.
func TestExamineAfterExchange(t *testing.T) {
	_, old := brokertest.New(t)
	r := brokertest.NewRelay(t, brokertest.Weaken(t, old, weakbroker.Sequences, weakbroker.Codecs))
	e := New(broker.Config{BootstrapServer: r.Addr()}, ByNode)
	if p := mustExamine(t, e); p.AppendMode != broker.Serial || mustExamine(t, e) != p {
		t.Fatalf("the old broker is examined twice, or is not serial: %+v", p)
	}
	_, fresh := brokertest.New(t)
	r.Redirect(fresh)
	if p := mustExamine(t, e); p.AppendMode != broker.Pipelined || p.RefusedCodecs != nil {
		t.Errorf("the new broker: %+v", p)
	}
}

// If the broker refuses to create the scratch topic, the node treats it like Kafka.
func TestExamineIsRefused(t *testing.T) {
	c, addr := brokertest.New(t)
	c.ControlKey(int16(kmsg.CreateTopics), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := kreq.ResponseKind().(*kmsg.CreateTopicsResponse)
		topic := kmsg.NewCreateTopicsResponseTopic()
		topic.Topic, topic.ErrorCode = broker.ScratchTopic, 44 // POLICY_VIOLATION
		resp.Topics = append(resp.Topics, topic)
		return resp, nil, true
	})
	p := mustExamine(t, New(broker.Config{BootstrapServer: addr}, ByNode))
	if p.AppendMode != broker.Pipelined || !strings.Contains(p.Reason, "POLICY_VIOLATION") {
		t.Errorf("%+v", p)
	}
}

// A broker that keeps no settings is not sent them whenever a lane connects. Any other one gets them,
// also for a topic that has none yet.
func TestSettingsOnlyForABrokerThatKeepsThem(t *testing.T) {
	for _, weak := range [][]weakbroker.Weakness{nil, {weakbroker.NoSettings}} {
		_, addr := brokertest.New(t)
		addr = brokertest.Weaken(t, addr, weak...)
		a, ctx := newAdmin(t, addr), brokertest.Context(t)
		if _, err := New(broker.Config{BootstrapServer: addr}, ByNode).Examine(ctx); err != nil {
			t.Fatal(err)
		}
		if sent, err := a.EnsureTopicConfig(ctx, brokertest.Topic, nil); err != nil || sent != (weak == nil) {
			t.Errorf("weaknesses %v: settings were sent: %t, %v", weak, sent, err)
		}
	}
}

func newAdmin(t *testing.T, addr string) *broker.Admin {
	a := broker.NewAdmin(broker.Config{BootstrapServer: addr})
	t.Cleanup(func() { _ = a.Close() })
	return a
}
