package main

import (
	"crypto/rand"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/demo/embedded"
	"lockstep/proxy"
)

// testDisk has a reserve of 100 MiB.
const testDisk, testReserve = 1000 << 20, 100 << 20

// withDisk gives a node an empty broker, whose free space the test sets.
func (c *inCluster) withDisk(id int32) (free *atomic.Int64) {
	c.t.Helper()
	n := c.nodes[id]
	c.stop(id)
	n.stopBroker()
	b, err := embedded.Open(embedded.Config{Listen: n.cfg.Broker.BootstrapServer, DataDir: n.cfg.DataDir + "-broker-" + rand.Text(), Logger: hclog.NewNullLogger()})
	if err != nil {
		c.t.Fatal(err)
	}
	n.stopBroker, free = b.Close, new(atomic.Int64)
	free.Store(testDisk)
	b.Cluster.ControlKey(int16(kmsg.DescribeLogDirs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		b.Cluster.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
		resp.Dirs = []kmsg.DescribeLogDirsResponseDir{{Dir: "/logs", TotalBytes: testDisk, UsableBytes: free.Load()}}
		return resp, nil, true
	})
	c.start(id)
	return free
}

func TestProducersAreRefusedAtTheReserve(t *testing.T) {
	c := startInCluster(t)
	c.withDisk(1).Store(0)
	c.awaitOutput(2, statusCommand, nil, 0, `warning: 1 of 3 disks have reached disk.reserve \(node 1 has`)
	c.createTopic(1, "t", 1)
	c.produce(c.client(c.kafka(1)), "t", "one low broker of three", 1, 1)
	c.stop(3)
	c.awaitOutput(2, statusCommand, nil, 1, `! producers are refused: 1 of 2 disks`)
	for _, id := range []int32{1, 2} {
		c.shown(id, "full disks", func(v *proxy.View) bool { return v.Topics["t"].Partitions[0].Full })
	}
	cl := c.client(c.kafka(1), kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck()), kgo.RecordRetries(1))
	c.led(1, "t", 3)
	if err := cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t"}).FirstErr(); err == nil || !strings.Contains(err.Error(), "KAFKA_STORAGE_ERROR") {
		t.Errorf("a record gets %v", err)
	}
	c.read(c.kafka(1), "t", 0, 1)
	c.commit("g", "t", 1)
	c.start(3)
	c.produce(c.client(c.kafka(1)), "t", "three brokers again", 1, 1)
}
