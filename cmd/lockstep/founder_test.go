package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/adopt"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/testaddr"
	"lockstep/internal/testkit/weakbroker"
	"lockstep/proxy"
)

// founderCluster has nodes with the settings of a move. Only the broker of node 1 runs.
type founderCluster struct{ *inCluster }

func newFounderCluster(t *testing.T, nodes int32, sets []string, weak ...weakbroker.Weakness) founderCluster {
	if testing.Short() {
		t.Skip("long: runs a cluster in real time")
	}

	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	c, host, dir := founderCluster{&inCluster{t: t, ctx: ctx, weak: weak, nodes: map[int32]*testNode{}}}, testaddr.New(), t.TempDir()
	var peers []string
	for id := range nodes {
		peers = append(peers, fmt.Sprint(id+1, "=", host.Free(t)))
	}
	for id := int32(1); id <= nodes; id++ {
		cfg, err := configs.Load("", append([]string{fmt.Sprint("node.id=", id), "cluster.id=test", "data_dir=" + filepath.Join(dir, fmt.Sprint(id)),
			"listeners=PLAINTEXT://" + host.Free(t), "broker.bootstrap_server=" + host.Free(t), "admin.listen=" + host.Free(t),
			"raft.peers=" + strings.Join(peers, ","), "raft.groups=1"}, sets...), nil)
		if err != nil {
			t.Fatal(err)
		}
		c.nodes[id] = &testNode{cfg: cfg}
	}
	t.Cleanup(c.close)
	c.startBroker(1, filepath.Join(dir, "broker"))
	return c
}

var moveSettings = []string{"raft.founders=1", "topics.adopt=all"}

// move gives the broker a topic, and lets node 1 take over.
func (c founderCluster) move() {
	c.t.Helper()
	direct := c.client(c.nodes[1].cfg.Broker.BootstrapServer)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: "orders", NumPartitions: 1, ReplicationFactor: 1})
	if _, err := direct.Request(c.ctx, create); err != nil {
		c.t.Fatal(err)
	}
	c.produce(direct, "orders", "before", 1, 1)
	c.start(1)
	c.led(1, "orders")
}

func (c founderCluster) loseDataDir() {
	c.t.Helper()
	c.stop(1)
	if err := os.RemoveAll(c.nodes[1].cfg.DataDir); err != nil {
		c.t.Fatal(err)
	}
	c.start(1)
}

// waits requires that node 1 founds no cluster, and says why.
func (c founderCluster) waits(why string) {
	c.t.Helper()
	c.waitsAt(1, why)
}

func (c founderCluster) waitsAt(id int32, why string) {
	c.t.Helper()
	for m := c.nodes[id].app.Monitor(); ; {
		problems := new(c.nodes[id].app.Status()).Problems()
		if slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, why) }) {
			return
		}
		if v, _ := m.Changed(); v.CatalogReady || !watch.Pause(c.ctx, 20*time.Millisecond) {
			c.t.Fatalf("node %d does not wait with %q: %q", id, why, problems)
		}
	}
}

func (c founderCluster) founds() {
	c.t.Helper()
	c.shown(1, "a catalog", func(v *proxy.View) bool { return v.CatalogReady })
}

// mustRun repeats a command at a node until it succeeds.
func (c founderCluster) mustRun(id int32, args ...string) {
	c.t.Helper()
	for {
		out, _, err := runCommand(rootCommand(), append(args, "--admin", c.nodes[id].cfg.Admin.Listen)...)
		if err == nil {
			return
		}
		if !watch.Pause(c.ctx, 100*time.Millisecond) {
			c.t.Fatalf("%s: %v\n%s", args, err, out)
		}
	}
}

func (c founderCluster) allowFounding() {
	file, _ := c.nodes[1].cfg.NewClusterFile()
	writeFile(c.t, file, nil)
}

// The topic was only adopted, so no batch of it is Lockstep's.
func TestLoneFounderWaitsAfterTheLossOfItsDataDir(t *testing.T) {
	c := newFounderCluster(t, 2, moveSettings)
	c.move()
	c.loseDataDir()
	c.waits(`topic "orders" on its broker belongs to a Lockstep cluster`)
	c.allowFounding()
	c.led(1, "orders")
}

// Node 1 comes back into its cluster with the configuration of the move.
func TestLoneFounderIsReplaced(t *testing.T) {
	c, peers := newFounderCluster(t, 3, moveSettings), []string{"members", "set"}
	c.move()
	for id := int32(1); id <= 3; id++ {
		if peers = append(peers, c.nodes[1].cfg.Raft.Peers[id-1].String()); id > 1 {
			c.startBroker(id, c.nodes[id].cfg.DataDir+"-broker")
			c.start(id)
		}
	}
	c.mustRun(1, append(peers, "--wait", "1m")...)
	c.stop(2)
	c.stop(3)
	c.loseDataDir()
	c.waits("belongs to a Lockstep cluster")
	c.start(2)
	c.start(3)
	c.waits("the cluster does not let this node in")
	c.nodes[1].stopBroker()
	c.startBroker(1, c.nodes[1].cfg.DataDir+"-broker")
	c.mustRun(2, "members", "replace", "1")
	c.mustRun(2, append(peers, "--wait", "1m")...)
	if got := c.read(c.kafka(1), "orders", 0, 1); got[0] != "before-0-0" {
		t.Errorf("node 1 has %q", got)
	}
}

// Nodes that were added later are not in raft.peers. The operator's confirmation counts for one data_dir.
func TestLoneFounderWithoutPeersNeedsTheFile(t *testing.T) {
	c := newFounderCluster(t, 1, moveSettings)
	c.move()
	for range 2 {
		c.loseDataDir()
		c.waits("create the empty file")
		c.allowFounding()
		c.led(1, "orders")
	}
}

func TestLoneFounderBeginsAgainAfterLeave(t *testing.T) {
	c := newFounderCluster(t, 2, moveSettings)
	c.move()
	c.produce(c.client(c.kafka(1)), "orders", "in the cluster", 1, 1)
	client := admin.NewClient(nil)
	defer client.Close()
	if reports, err := client.Leave(t.Context(), c.nodes[1].cfg.Admin.Listen, adopt.LeaveRequest{}); err != nil || !reports[1].IsComplete() {
		t.Fatalf("POST /leave: %+v, %v", reports, err)
	}
	c.loseDataDir()
	c.led(1, "orders")
}

func TestLoneFounderWaitsBeforeABrokerWithoutSettings(t *testing.T) {
	c := newFounderCluster(t, 2, moveSettings, weakbroker.NoSettings)
	c.move()
	c.produce(c.client(c.kafka(1)), "orders", "in the cluster", 1, 1)
	c.loseDataDir()
	c.waits("belongs to a Lockstep cluster")
}

// The whole machine may be new.
func TestLoneFounderWaitsBeforeAnEmptyOrSilentBroker(t *testing.T) {
	c := newFounderCluster(t, 2, moveSettings)
	c.nodes[1].stopBroker()
	c.start(1)
	c.waits("waiting for the broker, which shows")
	c.startBroker(1, filepath.Join(filepath.Dir(c.nodes[1].cfg.DataDir), "broker"))
	c.waits("no topic to take over")
	c.startBroker(2, c.nodes[2].cfg.DataDir+"-broker")
	c.start(2)
	c.founds()
}

// Every node has lost its data_dir, and all respond. Only the broker of node 1 has the old topic, as
// after the restore of a backup: the two others are a majority, and wait too.
func TestFoundersWaitAfterTheLossOfAllDataDirs(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int32{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			c := newFounderCluster(t, nodes, nil)
			for id := int32(1); id <= nodes; id++ {
				if id > 1 {
					c.startBroker(id, c.nodes[id].cfg.DataDir+"-broker")
				}
				c.start(id)
			}
			c.founds()
			c.createTopic(1, "orders", 1)
			c.produce(c.client(c.kafka(1)), "orders", "in the cluster", 1, 1)
			c.read(c.nodes[1].cfg.Broker.BootstrapServer, "orders", 0, 1)
			for id := int32(2); id <= nodes; id++ {
				c.stop(id)
				c.nodes[id].stopBroker()
				c.startBroker(id, c.nodes[id].cfg.DataDir+"-new-broker")
				if err := os.RemoveAll(c.nodes[id].cfg.DataDir); err != nil {
					t.Fatal(err)
				}
			}
			c.loseDataDir()
			c.waits("belongs to a Lockstep cluster")
			for id := int32(2); id <= nodes; id++ {
				c.start(id)
				c.waitsAt(id, `node 1 says: this node has no state, and topic "orders"`)
			}
			c.allowFounding()
			c.founds()
		})
	}
}

// The first start waits too, and the operator's file ends that.
func TestAllPeersOrTheFileStartACluster(t *testing.T) {
	c := newFounderCluster(t, 3, nil)
	c.startBroker(2, c.nodes[2].cfg.DataDir+"-broker")
	c.start(1)
	c.start(2)
	c.waits("waiting for node 3, which may have the state of a cluster")

	c.allowFounding()
	c.waits("node 2 says: waiting for node 3")
	file, _ := c.nodes[2].cfg.NewClusterFile()
	writeFile(t, file, nil)
	c.founds()
}

// With the files of lockstep init, node 1 takes over while the others do not run. After the loss of its machine it waits for them.
func TestTakeoverStartsAloneOnlyOnce(t *testing.T) {
	c := newFounderCluster(t, 3, moveSettings)
	c.move()

	c.stop(1)
	c.startEmpty(1, "new")
	c.waits("no topic to take over")
}
