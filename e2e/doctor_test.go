//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestDoctor plants mistakes in a real broker's settings and in a node's
// configuration: the doctor names each of them, and none of a node that is well,
// whether it runs or not.
func TestDoctor(t *testing.T) {
	dir := harness.RunDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	start := func(name string, settings ...string) *harness.Node {
		n := &harness.Node{ID: 1, Bin: harness.LockstepBinary(t), Dir: filepath.Join(dir, name), Broker: harness.MakeBroker(t, filepath.Join(dir, name, "kafka"), 7),
			KafkaPort: harness.FreePort(t), RaftPort: harness.FreePort(t), AdminPort: harness.FreePort(t)}
		n.Broker.Settings = append(n.Broker.Settings, settings...)
		if err := n.Broker.Format(ctx); err != nil {
			t.Fatal(err)
		}
		if err := n.Broker.Start(ctx); err != nil {
			t.Fatal(err)
		}
		n.Upstream = n.Broker.Addr()
		if err := n.WriteConfig([]*harness.Node{n}, "doctor", 1, "wal"); err != nil {
			t.Fatal(err)
		}
		return n
	}
	well := start("well")
	if found := well.Doctor(ctx, t, 0); found["error broker"] || !found["ok broker"] || !found["ok broker's settings"] || !found["ok node"] {
		t.Errorf("a node that is well, before its start: %v", found)
	}
	ill := start("ill", "min.insync.replicas=2", "auto.create.topics.enable=true", "delete.topic.enable=false")
	found := ill.Doctor(ctx, t, 1, "listeners=PLAINTEXT://"+well.Broker.Addr(), "advertised_listeners=PLAINTEXT://no-such-host.invalid:9092")
	for _, want := range []string{"error broker's settings", "warning broker's settings", "error node", "error advertised no-such-host.invalid:9092"} {
		if !found[want] {
			t.Errorf("%s is not found: %v", want, found)
		}
	}
	if err := ill.Broker.Proc.Kill9(); err != nil {
		t.Fatal(err)
	}
	if found := ill.Doctor(ctx, t, 1); !found["error broker"] || !found["unknown broker's settings"] {
		t.Errorf("without a broker: %v", found)
	}

	well.StartProxy(t)
	t.Cleanup(func() {
		if err := well.Proc.Kill9(); err != nil {
			t.Error(err)
		}
	})
	awaitSurvey(t, well)
	if found := well.Doctor(ctx, t, 0); !found["ok node"] {
		t.Errorf("a node that is well, running: %v", found)
	}
}

// awaitSurvey waits for a new node. It is ready a moment before it has asked its broker for older topics.
func awaitSurvey(t *testing.T, n *harness.Node) {
	t.Helper()
	harness.WaitFor(t, "the node to be ready", harness.HealthyWithin, n.Ready)
	harness.WaitFor(t, "the survey of the broker", harness.HealthyWithin, func(ctx context.Context) error {
		if out, err := n.CLI(ctx, "status"); strings.Contains(fmt.Sprintf("%s %v", out, err), "before every broker has been asked") {
			return errors.New("status says that it is not done")
		}
		return nil
	})
}

// TestDoctorBeforeTheFirstStart asks about brokers that hold topics already: what
// each has, and which names are in conflict, before any node was started, while
// one runs, and what an operator changed at the broker since.
func TestDoctorBeforeTheFirstStart(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	dir := harness.RunDir(t)
	one, two := harness.NewBroker(t, filepath.Join(dir, "one"), 7), harness.NewBroker(t, filepath.Join(dir, "two"), 8)
	for addr, topics := range map[string][]string{one.Addr(): {"orders", "both", "nothing"}, two.Addr(): {"both", "bills"}} {
		for _, topic := range topics {
			if err := harness.CreateTopic(ctx, addr, topic, 2, 1); err != nil {
				t.Fatal(err)
			}
			if topic != "nothing" {
				harness.ProduceAll(t, harness.NewHistory(topic), []string{addr}, "p", 2, 10+len(addr+topic)%7+len(topics))
			}
		}
	}
	n := &harness.Node{ID: 1, Bin: harness.LockstepBinary(t), Dir: filepath.Join(dir, "node"), Broker: one, Upstream: one.Addr(), KafkaPort: harness.FreePort(t), RaftPort: harness.FreePort(t), AdminPort: harness.FreePort(t)}
	if err := n.WriteConfig([]*harness.Node{n}, "before", 1, "wal"); err != nil {
		t.Fatal(err)
	}
	alone := n.Findings(ctx, t, 0)
	harness.Says(t, alone, "warning", "the broker of node 1 holds 3 topics from before lockstep")
	both := n.Findings(ctx, t, 0, "--brokers", "2="+two.Addr()+",3="+harness.Loopback(harness.FreePort(t)))
	harness.Says(t, both, "warning", "the broker of node 1 holds 3 topics from before lockstep")
	harness.Says(t, both, "warning", "the broker of node 2 holds 2 topics from before lockstep")
	harness.Says(t, both, "warning", "topic both is in conflict: the brokers of node 1 and node 2")
	harness.Says(t, both, "unknown", "the broker of node 3 cannot be queried")

	n.StartProxy(t)
	t.Cleanup(func() {
		if err := n.Proc.Kill9(); err != nil {
			t.Error(err)
		}
	})
	awaitSurvey(t, n)
	harness.Says(t, n.Findings(ctx, t, 0), "warning", "the broker of node 1 holds 3 topics from before lockstep")
	if outcomes, err := adopt(ctx, t, n, "--all"); err != nil {
		t.Fatalf("%+v: %v", outcomes, err)
	}
	if err := harness.CreateTopic(ctx, n.KafkaAddr(), "own", 1, 1); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "every topic to be served", harness.HealthyWithin, func(ctx context.Context) error {
		_, err := n.CLI(ctx, "status")
		return err
	})
	harness.WaitFor(t, "topics that are as they should be", time.Minute, func(ctx context.Context) error {
		for _, f := range n.Findings(ctx, t, 0) {
			if (f.Check == "topics" || f.Check == "quotas") && f.Severity != "ok" {
				return fmt.Errorf("%s %s", f.Severity, f.What)
			}
		}
		return nil
	})
	alterTopicAt(t, ctx, one.Addr(), "own", 0, map[string]string{"compression.type": "gzip"})
	alterTopicAt(t, ctx, one.Addr(), "orders", 0, map[string]string{"min.insync.replicas": "2"})
	quota := kmsg.NewPtrAlterClientQuotasRequest()
	quota.SetVersion(1)
	quota.Entries = append(quota.Entries, harness.QuotaChange("producer_byte_rate", 1<<30, "client-id", "lockstep-applier"))
	if resp, err := harness.RawCall[*kmsg.AlterClientQuotasResponse](ctx, one.Addr(), quota); err != nil || resp.Entries[0].ErrorCode != 0 {
		t.Fatalf("give the applier a quota: %+v, %v", resp, err)
	}
	spoilt := n.Findings(ctx, t, 1)
	harness.Says(t, spoilt, "error", "compression.type is gzip in 1 topic that lockstep manages: own")
	harness.Says(t, spoilt, "error", "min.insync.replicas is 2 in 1 topic that lockstep manages: orders")
	harness.Says(t, spoilt, "warning", "producer_byte_rate is 1.073741824e+09 for lockstep's own connection")

	n.StopProxy(t)
	harness.Says(t, n.Findings(ctx, t, 0), "unknown", "only a running node knows which")
	n.StartProxy(t)
	harness.WaitFor(t, "a node that puts its topics right", harness.HealthyWithin, func(ctx context.Context) error {
		if err := n.Ready(ctx); err != nil {
			return err
		}
		config, err := topicConfig(ctx, one.Addr(), "own")
		if err == nil && config["compression.type"] != "producer" {
			err = fmt.Errorf("it has %v", config)
		}
		return err
	})
}

// TestDoctorAmongPeers gives a node an address that no peer reaches: the others
// say so, and nothing of a node whose addresses are good.
func TestDoctorAmongPeers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	const wrong = "no-such-host.invalid:9092"
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Settings: func(n *harness.Node) []string {
		if n.ID == 2 {
			return []string{"advertised_listeners=PLAINTEXT://" + wrong}
		}
		return nil
	}})
	found := c.Node(2).Findings(ctx, t, 1)
	harness.Says(t, found, "warning", "node 1 does not reach "+wrong)
	harness.Says(t, found, "warning", "node 3 does not reach "+wrong)
	harness.Says(t, c.Node(3).Findings(ctx, t, 0), "ok", "2 other nodes reach its advertised addresses")
}
