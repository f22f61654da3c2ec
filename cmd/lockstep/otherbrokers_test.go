package main

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/testaddr"
	"lockstep/internal/testkit/weakbroker"
)

var printedExchange = regexp.MustCompile(`exchange begin[^&]*`)

// The model of a broker that is not Kafka becomes three nodes by init's steps. Then it is exchanged
// for one that behaves like Kafka, and transactions work.
func TestInitMovesAnotherBroker(t *testing.T) {
	if testing.Short() {
		t.Skip("long: runs a cluster in real time")
	}

	for name, kind := range map[string]struct {
		weak      []weakbroker.Weakness
		clusterID string
		movesTo   string // finds the broker's new host and port in the steps
	}{
		"Redpanda": {[]weakbroker.Weakness{weakbroker.Redpanda}, "redpanda.", `redpanda.kafka_api '\[{address: "(.+)", port: (\d+)}\]'`},
		"Chronik":  {append(slices.Clone(weakbroker.All), weakbroker.Chronik), "chronik-stream", `CHRONIK_ADVERTISE=(.+):(\d+)`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			c := &initCluster{&inCluster{t: t, ctx: ctx, nodes: map[int32]*testNode{}, weak: kind.weak}, filepath.Join(t.TempDir(), "cluster"), t.TempDir()}
			t.Cleanup(c.close)
			oldAddr, args := c.startFirstBroker()
			c.createTopic(1, "orders", 2)
			want := c.produce(c.client(oldAddr, kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression())), "orders", "before", 2, 5)

			steps := c.run(args...)
			moved := regexp.MustCompile(kind.movesTo).FindStringSubmatch(steps)
			if moved == nil || !strings.Contains(steps, "Until "+name+" is exchanged") {
				t.Fatalf("these are not the steps for %s:\n%s", name, steps)
			}
			if strings.Contains(steps, "18446744073709551615") {
				t.Errorf("the new brokers get a number that Kafka refuses:\n%s", steps)
			}
			c.run("init", "install", c.folder(1))
			if found := c.onFirst("doctor", "--broker", oldAddr); !strings.Contains(found, "no transactions") {
				t.Errorf("doctor does not say what the broker lacks:\n%s", found)
			}
			c.nodes[1].stopBroker()
			c.install(1)
			if cfg := c.nodes[1].cfg; cfg.Broker.BootstrapServer != moved[1]+":"+moved[2] || !strings.HasPrefix(cfg.Cluster.ID, kind.clusterID) {
				t.Fatalf("node 1 of %s has its broker at %s, and the steps say %q", cfg.Cluster.ID, cfg.Broker.BootstrapServer, moved[0])
			}
			c.weak = nil
			c.installWithRetention(2)
			c.installWithRetention(3)
			c.onFirst("members", "set", "--wait", "1m")
			c.onFirst("status", "--wait", "1m")
			cl := c.client(oldAddr)
			join(want, c.produce(cl, "orders", "after", 2, 5))
			c.createTopic(1, "later", 1)
			c.produce(cl, "later", "after", 1, 2)
			c.onFirst("verify", "--wait", "1m")
			if err := c.initTransactions(); err == nil {
				t.Error("the cluster takes transactions before the exchange")
			}
			c.createAsRegistry("later")

			c.onFirst(append(strings.Fields(printedExchange.FindString(steps)), "--wait", "1m")...)
			c.nodes[1].stopBroker()
			c.startBroker(1, filepath.Join(c.root, "exchanged"))
			join(want, c.produce(cl, "orders", "meanwhile", 2, 2))
			c.onFirst("exchange", "finish", "--wait", "1m")
			c.onFirst("status", "--wait", "1m")
			for p, values := range want {
				if got := c.read(c.nodes[1].cfg.Broker.BootstrapServer, "orders", p, len(values)); !slices.Equal(got, values) {
					t.Errorf("the new broker has %q, want %q", got, values)
				}
			}
			c.commitOne(oldAddr, "orders", len(want[0]))
			for st := c.onFirst("status", "-v", "--wait", "1m"); strings.Contains(st, "broker of node 1"); st = c.onFirst("status", "-v", "--wait", "1m") {
				if !watch.Pause(ctx, 100*time.Millisecond) {
					t.Fatalf("the new broker has the limitations of the old one:\n%s", st)
				}
			}
			c.onFirst("verify", "--wait", "1m")
		})
	}
}

// startFirstBroker starts the broker in service, and returns the command that moves it.
func (c *initCluster) startFirstBroker() (addr string, args []string) {
	first := testaddr.New()
	old, moved := first.FreePort(c.t), first.FreePort(c.t)
	args = []string{"init"}
	for _, h := range []*testaddr.Host{first, testaddr.New(), testaddr.New()} {
		host, _, _ := net.SplitHostPort(h.Free(c.t))
		args = append(args, host)
	}
	addr = net.JoinHostPort(args[1], strconv.Itoa(old))
	c.nodes[1] = &testNode{cfg: configs.Config{Broker: configs.Broker{BootstrapServer: addr}, Listeners: []configs.Listener{{Host: args[1], Port: old}}}}
	c.startBroker(1, filepath.Join(c.root, "broker1"))
	return addr, append(args, "--broker", addr, "--dir", c.dir, "--root", c.root, "--set", "raft.groups=1", "--broker-port-offset", strconv.Itoa(moved-old),
		"--raft-port", strconv.Itoa(first.FreePort(c.t)), "--admin-port", strconv.Itoa(first.FreePort(c.t)))
}

// installWithRetention gives the new broker the retention that init has written for it.
func (c *initCluster) installWithRetention(id int32) {
	c.t.Helper()
	c.install(id)
	settings, err := kafkaconf.Read(filepath.Join(c.folder(id), "server.properties"))
	if err != nil {
		c.t.Fatal(err)
	}
	c.startWithRetention(id, settings["log.retention.ms"])
}

func (c *initCluster) onFirst(args ...string) string {
	c.t.Helper()
	return c.run(append(args, "--config", c.configFile(1))...)
}

func (c *initCluster) initTransactions() error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = new("probe"), 10_000
	resp, err := req.RequestWith(c.ctx, c.client(c.kafka(1), kgo.RequestRetries(0)))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

// createAsRegistry creates a topic again as Redpanda's schema registry does at each start. It stops
// at any other error than that the topic exists.
func (c *initCluster) createAsRegistry(name string) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1, Configs: []kmsg.CreateTopicsRequestTopicConfig{
		{Name: "compression.type", Value: new("none")}, {Name: "retention.local.target.ms", Value: new("-1")}}}}
	if err := kerr.ErrorForCode(c.request(1, req).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode); !errors.Is(err, kerr.TopicAlreadyExists) {
		c.t.Errorf("a schema registry that starts gets %v", err)
	}
}

// commitOne commits a record at an offset of partition 0, and reads it as committed.
func (c *initCluster) commitOne(addr, topic string, offset int) {
	for err := c.initTransactions(); err != nil; err = c.initTransactions() {
		if !watch.Pause(c.ctx, 50*time.Millisecond) {
			c.t.Fatalf("the cluster takes no transactions after the exchange: %v", err)
		}
	}
	cl := c.client(addr, kgo.TransactionalID("ledger"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(int64(offset))}}))
	if err := cl.BeginTransaction(); err != nil {
		c.t.Fatal(err)
	}
	want := c.produce(cl, topic, "committed", 1, 1)[0]
	if err := cl.EndTransaction(c.ctx, kgo.TryCommit); err != nil {
		c.t.Fatal(err)
	}
	if got := cl.PollFetches(c.ctx).Records(); len(got) != 1 || string(got[0].Value) != want[0] {
		c.t.Errorf("read %v, want %q", got, want)
	}
}
