package main

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/weakbroker"
)

var (
	beginNow  = []string{"begin", "--wait", "0"}
	finishNow = []string{"finish", "--wait", "0"}
)

// swapBroker stops a node's broker, and starts the one of that directory.
func (c *inCluster) swapBroker(id int32, dir string) {
	c.t.Helper()
	c.nodes[id].stopBroker()
	c.startBroker(id, dir)
}

func (c *inCluster) firstBrokerDir(id int32) string {
	dir := c.nodes[id].cfg.DataDir
	return filepath.Join(filepath.Dir(dir), strings.Replace(filepath.Base(dir), "node", "broker", 1))
}

// brokerHas checks the node's broker itself.
func (c *inCluster) brokerHas(id int32, topic string, want map[int32][]string) {
	c.t.Helper()
	for p, values := range want {
		if got := c.read(c.nodes[id].cfg.Broker.BootstrapServer, topic, p, len(values)); !slices.Equal(got, values) {
			c.t.Errorf("the broker of node %d has %q in %s/%d, want %q", id, got, topic, p, values)
		}
	}
}

// The embedded brokers have one cluster id, so only topic ids tell the new one from the old.
func TestExchangeAndTheWayBack(t *testing.T) {
	c := startInCluster(t)
	c.awaitCatalog(1)
	c.createTopic(1, "orders", 3)
	cl := c.client(c.kafka(2))
	want := c.produce(cl, "orders", "before", 3, 5)
	c.prints(1, exchangeCommand, finishNow, exitFailed, "no exchange is under way")
	c.awaitOutput(1, exchangeCommand, beginNow, 0, "node 1 is drained", `takes about \d+ s as segment files, or \d+ s by Produce`)
	c.awaitOutput(2, exchangeCommand, beginNow, exitFailed, "do not stop the broker of node 2", "node 1 is drained, so its broker may be about to stop")
	c.prints(1, exchangeCommand, []string{"finish"}, exitFailed, "the old broker still runs", "To go back: .*undrain 1")

	c.stop(1) // the machine restarts
	c.swapBroker(1, c.firstBrokerDir(1))
	c.start(1)
	c.awaitOutput(1, exchangeCommand, finishNow, exitFailed, "the old broker still runs")

	c.nodes[1].stopBroker()
	c.awaitOutput(1, exchangeCommand, finishNow, exitFailed, "no broker responds", "To go back")
	c.prints(1, exchangeCommand, beginNow, exitFailed, "its broker is down", "run lockstep exchange finish") // a script that is run again
	join(want, c.produce(cl, "orders", "between", 3, 5))
	c.startBroker(1, t.TempDir())
	c.prints(1, exchangeCommand, []string{"finish"}, 0, "has everything")
	c.brokerHas(1, "orders", want)
	c.omits(1, membersCommand, []string{"list"}, "drained")

	// The old broker has missed records, a new topic, and a topic that was deleted and created again.
	c.deleteTopic(2, "orders")
	c.createTopic(2, "orders", 3)
	c.createTopic(2, "later", 1)
	cl = c.client(c.kafka(2))
	want, later := c.produce(cl, "orders", "again", 3, 2), c.produce(cl, "later", "later", 1, 2)
	c.awaitOutput(1, exchangeCommand, beginNow, 0, "node 1 is drained")
	c.swapBroker(1, c.firstBrokerDir(1))
	c.prints(1, exchangeCommand, []string{"finish", "--wait", "40s"}, 0, "has everything")
	c.brokerHas(1, "orders", want)
	c.brokerHas(1, "later", later)
	c.identical()
}

// The old broker is started again with what it had, with and without topic ids. It gets what it has missed.
func TestWayBackAfterAnExchange(t *testing.T) {
	for name, weak := range map[string][]weakbroker.Weakness{"topic ids": nil, "none": {weakbroker.NoTopicIDs}} {
		t.Run(name, func(t *testing.T) {
			c := startInCluster(t)
			c.awaitCatalog(1)
			c.weak = weak
			old := t.TempDir()
			c.swapBroker(1, old)
			c.createTopic(2, "orders", 2)
			cl := c.client(c.kafka(2))
			want := c.produce(cl, "orders", "before", 2, 5)
			c.awaitOutput(1, verifyCommand, nil, 0) // node 1 may not have reached its broker yet
			c.awaitOutput(1, exchangeCommand, beginNow, 0, "node 1 is drained")
			c.weak = nil
			c.swapBroker(1, t.TempDir())
			if weak == nil {
				c.prints(1, exchangeCommand, []string{"finish", "--wait", "40s"}, 0, "has everything")
			} else {
				c.prints(1, exchangeCommand, []string{"finish", "--wait", "40s"}, exitFailed, "no topic id tells them apart")
				c.awaitOutput(1, verifyCommand, nil, 0)
				c.prints(1, undrainCommand, []string{"1"}, 0)
				c.awaitOutput(1, membersCommand, []string{"list"}, 0, `(?m)^1 +member +yes`)
			}
			join(want, c.produce(cl, "orders", "after", 2, 5))

			c.awaitOutput(1, exchangeCommand, beginNow, 0, "node 1 is drained")
			c.weak = weak
			c.swapBroker(1, old)
			c.prints(1, exchangeCommand, []string{"finish", "--wait", "40s"}, 0, "has everything")
			c.brokerHas(1, "orders", want)
			c.identical()
			if n := c.nodes[1].app.Status().Nodes[0].Recovery.Paths["quarantine"]; n > 0 {
				t.Errorf("%d of the old broker's replicas were quarantined, and so copied in full", n)
			}
		})
	}
}

func TestExchangeIsRefusedWhileOnlyThisBrokerHasSomething(t *testing.T) {
	c := startInCluster(t)
	c.awaitCatalog(1)
	c.createTopic(1, "orders", 2)
	direct := c.client(c.nodes[1].cfg.Broker.BootstrapServer)
	create, quota := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewPtrAlterClientQuotasRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "own", NumPartitions: 1, ReplicationFactor: 1}}
	quota.Entries = []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: new("shop")}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "consumer_byte_rate", Value: 1e6}}}}
	for _, req := range []kmsg.Request{create, quota} {
		if _, err := direct.Request(c.ctx, req); err != nil {
			t.Fatal(err)
		}
	}
	if err := direct.ProduceSync(c.ctx, &kgo.Record{Topic: "own", Value: []byte("only here")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	c.awaitOutput(1, exchangeCommand, beginNow, exitFailed, "not adopted: own: .*--leave-behind topics", "quotas that were not set through a node.*shop")
	c.prints(1, exchangeCommand, []string{"begin", "--leave-behind", "topics"}, exitFailed, "--leave-behind quotas")
	c.prints(1, exchangeCommand, []string{"begin", "--leave-behind", "all"}, exitUsage, "must be among")

	anyway := append(slices.Clone(beginNow), "--leave-behind", "topics,quotas")
	c.nodes[3].stopBroker()
	c.produce(c.client(c.kafka(1)), "orders", "missed", 2, 1)
	c.prints(1, exchangeCommand, anyway, exitFailed, "node 3")
	c.awaitOutput(3, exchangeCommand, beginNow, exitFailed, "its broker is down")
	c.stop(3)
	c.awaitOutput(1, exchangeCommand, anyway, exitFailed, "node 3 is (unreachable|stopping)")
	c.prints(3, exchangeCommand, beginNow, exitFailed, "refused")
	c.omits(1, membersCommand, []string{"list"}, "drained")
	c.startBroker(3, c.firstBrokerDir(3))
	c.start(3)
	c.awaitOutput(1, exchangeCommand, anyway, 0, "node 1 is drained")
}

func TestExchangeNeedsANodeWithABroker(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"node_id": 3, "findings": [], "nodes": [{"id": 3, "witness": true}]}`))
	}))
	defer s.Close()

	if _, code, err := runCommand(exchangeCommand(), "begin", "--admin", s.URL); code != exitFailed || !strings.Contains(err.Error(), "node 3 is a witness") {
		t.Errorf("exit %d, %v", code, err)
	}
}

func (c *inCluster) setRetention(addr, broker, ms string) {
	c.t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "log.retention.ms", Value: &ms}}}}
	if resp, err := req.RequestWith(c.ctx, c.client(addr)); err != nil || resp.Resources[0].ErrorCode != 0 {
		c.t.Fatal(resp, err)
	}
}

// startWithRetention restarts a node as if its broker's file had that line. An embedded broker has no file.
func (c *inCluster) startWithRetention(id int32, ms string) {
	c.t.Helper()
	c.stop(id)
	c.setRetention(c.nodes[id].cfg.Broker.BootstrapServer, "0", ms)
	c.start(id)
}

func TestExchangeKeepsTheRetention(t *testing.T) {
	c := startInCluster(t)
	c.awaitCatalog(1)
	c.startWithRetention(1, "-1")
	c.awaitOutput(1, exchangeCommand, beginNow, exitFailed, "log.retention.ms from -1 to 604800000.*kafka-configs.sh.*--leave-behind defaults")
	c.awaitOutput(1, exchangeCommand, append(slices.Clone(beginNow), "--leave-behind", "defaults"), 0, "node 1 is drained")
	c.setRetention(c.kafka(2), "", "-1") // the remedy
	c.awaitOutput(1, exchangeCommand, beginNow, 0, "node 1 is drained")
}

func TestExchangeLooksAfresh(t *testing.T) {
	c := startConfigured(t, 0, func(cfg *configs.Config) { cfg.Recovery.Rebuild = "manual" })
	c.awaitCatalog(1)
	c.createTopic(1, "orders", 1)
	c.produce(c.client(c.kafka(1)), "orders", "first", 1, 5)
	c.awaitOutput(1, exchangeCommand, beginNow, 0, "node 1 is drained")
	c.prints(2, undrainCommand, []string{"1"}, 0)
	c.awaitOutput(1, exchangeCommand, finishNow, exitFailed, "no exchange is under way")

	// Another broker's proof is still new when it loses the beginning of its log.
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "orders", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 4}}}}
	if resp, err := req.RequestWith(c.ctx, c.client(c.nodes[2].cfg.Broker.BootstrapServer)); err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	c.prints(1, exchangeCommand, beginNow, exitFailed, "node 2") // lacks offsets, or has noticed that itself
}

func TestEveryNodeKnowsOfAnExchange(t *testing.T) {
	c := startInCluster(t)
	c.awaitCatalog(1)
	knows := func(id int32, state string) {
		t.Helper()
		c.awaitOutput(id, membersCommand, []string{"list", "-o", "json"}, 0, `"exchange": ?"`+state+`"`)

		st := c.nodes[id].app.Status()
		named := slices.ContainsFunc(st.Findings, func(f finding.Finding) bool { return f.Kind == finding.Exchanging && f.Node == 2 })
		if named != (state == "running") {
			t.Errorf("node %d, exchange %s: %+v", id, state, st.Findings)
		}
	}

	c.awaitOutput(2, exchangeCommand, beginNow, 0, "node 2 is drained")
	knows(1, "running")
	knows(3, "running")

	c.stop(2)
	c.stop(1)
	c.start(1)
	knows(1, "running") // from node 3

	c.stop(3)
	c.start(2)
	c.start(3)
	knows(2, "running") // from its disk

	c.awaitOutput(1, undrainCommand, []string{"2"}, 0)
	c.awaitOutput(2, exchangeCommand, finishNow, exitFailed, "no exchange is under way")
	c.awaitOutput(1, drainCommand, []string{"2"}, 0)
	knows(1, "none")
	knows(3, "none")
}
