package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/adopt/protections"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/weakbroker"
)

// restartBrokerWith restarts a node's broker with more lines in its file.
func (c *inCluster) restartBrokerWith(id int32, lines ...weakbroker.Weakness) {
	c.t.Helper()
	c.weak = lines
	c.nodes[id].stopBroker()
	c.startBroker(id, filepath.Join(filepath.Dir(c.nodes[id].cfg.DataDir), "broker"+string('0'+id)))
}

func TestNodeServesNoClientWithoutItsBrokersNewProtection(t *testing.T) {
	const limit = "max.connection.creation.rate"
	c := startInCluster(t)
	c.awaitOutput(1, statusCommand, nil, 0, "3/3 nodes")
	c.createTopic(1, "payroll", 3)
	isServed := func() bool { _, responded := c.askOnce(3, new(kmsg.ApiVersionsRequest)); return responded }

	c.restartBrokerWith(3, weakbroker.Setting(limit, "1"))
	c.awaitOutput(1, statusCommand, nil, exitFailed, "node 3 serves no client", limit, "--apply-protections")
	c.awaitOutput(3, statusCommand, []string{"--ready"}, exitFailed, limit)
	c.led(1, "payroll", 3)
	if isServed() {
		t.Error("node 3 serves a client")
	}

	c.stop(3)
	c.start(3)
	c.awaitOutput(3, statusCommand, nil, exitFailed, "node 3 serves no client")
	if isServed() {
		t.Error("node 3 serves a client after a restart")
	}

	c.stop(3)
	c.nodes[3].cfg.Broker.GivenUp = []string{limit}
	c.start(3)
	c.awaitOutput(1, statusCommand, nil, 0, "3/3 nodes")
	if !isServed() {
		t.Error("node 3 serves no client, although the protection is given up")
	}
}

func TestBanInOneBrokersFileProtectsTopicsOnAllNodes(t *testing.T) {
	c := startInCluster(t)
	c.awaitOutput(1, statusCommand, nil, 0, "3/3 nodes")
	c.restartBrokerWith(3, weakbroker.Setting(synonyms.DeletionDisabled, ""))
	c.awaitDeletionBan(1, 2, 3)
}

func TestNodeServesNoClientWhileTheGuardRefusesItsBroker(t *testing.T) {
	c := startInCluster(t)
	file := filepath.Join(t.TempDir(), "lockstep.yaml")
	c.stop(3)
	c.nodes[3].configFile = file
	c.start(3)
	c.awaitOutput(1, statusCommand, nil, 0, "3/3 nodes")

	c.nodes[3].stopBroker()
	if err := (protections.Refusal{Added: map[string]string{"listeners": "It has TLS."}, DisablesDeletion: true}).Write(file); err != nil {
		t.Fatal(err)
	}
	c.awaitOutput(1, statusCommand, nil, exitFailed, "node 3 serves no client", "--apply-protections")
	if _, responded := c.askOnce(3, new(kmsg.ApiVersionsRequest)); responded {
		t.Error("node 3 serves a client")
	}
	c.awaitDeletionBan(1, 2)

	if err := protections.RemoveRefusal(file); err != nil {
		t.Fatal(err)
	}
	c.startBroker(3, filepath.Join(filepath.Dir(c.nodes[3].cfg.DataDir), "broker3"))
	c.awaitOutput(1, statusCommand, nil, 0, "3/3 nodes")
}

func (c *inCluster) awaitDeletionBan(ids ...int32) {
	c.t.Helper()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = 30_000
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new("missing")}}
	for _, id := range ids {
		node := c.client(c.kafka(id)).SeedBrokers()[0]
		for {
			resp, err := req.RequestWith(c.ctx, node)
			if err == nil && resp.Topics[0].ErrorCode == kerr.TopicDeletionDisabled.Code {
				break
			}
			if !watch.Pause(c.ctx, 100*time.Millisecond) {
				c.t.Fatalf("node %d: %+v, %v", id, resp, err)
			}
		}
	}
}

func TestAlterConfigsRefusesAProtectionWithoutEffect(t *testing.T) {
	c := startInCluster(t)
	c.awaitOutput(1, statusCommand, nil, 0, "3/3 nodes")
	node := c.client(c.kafka(1)).SeedBrokers()[0]

	for _, broker := range []string{"", "1"} {
		for name, isRefused := range map[string]bool{"max.connections.per.ip": true, "log.retention.ms": false} {
			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: new("86400000")}}}}
			resp, err := req.RequestWith(c.ctx, node)
			if err != nil {
				t.Fatal(err)
			}

			got := resp.Resources[0]
			if isRefused != (got.ErrorCode != 0) || isRefused && (got.ErrorCode != kerr.InvalidConfig.Code || !strings.Contains(*got.ErrorMessage, "broker.given_up")) {
				t.Errorf("%s of broker %q: %v", name, broker, kerr.ErrorForCode(got.ErrorCode))
			}
		}
	}
}
