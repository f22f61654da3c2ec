package main

import (
	"crypto/rand"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/backup/restore"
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
	c.awaitOutput(id, statusCommand, nil, 0)
	c.awaitOutput(1, statusCommand, nil, 0)
	return free
}

func TestProducersAreRefusedAtTheReserve(t *testing.T) {
	c := startInCluster(t)
	c.withDisk(1).Store(0)
	c.awaitOutput(2, statusCommand, nil, 0, `warning: the disk of node 1 is full`)
	c.createTopic(1, "t", 1)
	c.produce(c.client(c.kafka(1)), "t", "one low broker of three", 1, 1)
	c.stop(3)
	c.awaitOutput(2, statusCommand, nil, 1, `clients: partly served: producers are refused`, `cause: +the disk of node 1 is full`)
	for _, id := range []int32{1, 2} {
		c.shown(id, "full disks", func(v *proxy.View) bool { return v.Topics.Named("t").Partitions[0].Full })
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

func TestRestoreKeepsTheReserve(t *testing.T) {
	c := startBackedUp(t, func(*configs.Config) {})
	own, other := c.withDisk(2), c.withDisk(3)
	want := c.twoPoints("orders")
	order, flags := restore.Request{Topic: "orders", As: "back"}, []string{"--topic", "orders", "--as", "back"}

	// The disk fills between the plan and the confirmation. Node 1 makes the plans that must not replace it.
	p := c.plan(order)
	other.Store(testReserve + 100)
	const lacks = `each broker needs \d+ B, and the broker of node 3 has \d+ B above disk.reserve`
	c.awaitOutput(1, restoreCommand, append(flags, "--dry-run"), 1, `back +1 +6 `, lacks, `does not fit`)
	c.prints(1, restoreCommand, append(flags, "--yes"), 1, lacks)
	c.awaitOutput(2, statusCommand, []string{"-o", "json"}, 0, `"room_bytes": *104857700`)
	if err := c.admin.StartRestore(c.ctx, c.nodes[2].cfg.Admin.Listen, p.ID); err == nil || !strings.Contains(err.Error(), "does not fit") {
		t.Fatalf("the start: %v", err)
	}
	other.Store(testDisk)
	c.awaitOutput(2, restoreCommand, append(flags, "--skip-offsets", "10000000000", "--dry-run"), 0, `795 MiB for each broker`)

	// It goes while the restore runs.
	p = c.plan(order)
	mend := c.beginHalf(p)
	own.Store(testReserve)
	other.Store(testReserve)
	c.awaitOutput(2, statusCommand, []string{"-o", "json"}, 0, `(?s)"room_bytes": *104857600,.*"room_bytes": *104857600,`)
	mend()
	c.awaitOutput(1, statusCommand, nil, 0, `being restored by node 2.*it waits, because the broker's disk has reached disk.reserve`)
	own.Store(testDisk)
	c.awaitOutput(1, statusCommand, nil, 0, `being restored by node 2.*it waits, because `+lacks)
	other.Store(testDisk)
	c.finish(p)
	c.has("back", want)
}

func TestRefillWaitsAtTheReserve(t *testing.T) {
	c := startInCluster(t)
	free := c.withDisk(3)
	free.Store(testReserve)
	c.awaitOutput(1, statusCommand, []string{"-o", "json"}, 0, `"room_bytes": *104857600,`)
	direct := c.client(c.nodes[1].cfg.Broker.BootstrapServer)
	c.createOnBroker(direct, "old", 1)
	want := c.produce(direct, "old", "record", 1, 3)[0]
	c.awaitOutput(1, adoptCommand, []string{"old"}, 0)
	c.awaitOutput(1, statusCommand, nil, 1, `cause: +the disk of node 3 is full, so a copy waits: node 3 has 100.0 MiB free, and disk.reserve is 100 MiB`)
	free.Store(testDisk)
	c.awaitOutput(1, statusCommand, []string{"--wait", "1m"}, 0)
	if got := c.read(c.nodes[3].cfg.Broker.BootstrapServer, "old", 0, 3); !slices.Equal(got, want) {
		t.Errorf("the broker has %q", got)
	}
}
