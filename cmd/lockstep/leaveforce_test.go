package main

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/internal/adopt/leaving"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

// onBroker reaches a node's broker directly.
func (c *inCluster) onBroker(id int32) *broker.Admin {
	own := broker.NewAdmin(broker.Config{BootstrapServer: c.nodes[id].cfg.Broker.BootstrapServer, RequestTimeout: patience, Logger: hclog.NewNullLogger()})
	c.t.Cleanup(func() { c.must(own.Close()) })
	return own
}

// startKeptCluster returns when the broker of node 1 has a record, a committed offset and the state of the topic orders.
func startKeptCluster(t *testing.T) (c *inCluster, acknowledged []*kgo.Record) {
	c = startInCluster(t)
	c.createTopic(1, "orders", 3)
	c.led(1, "orders")
	cl := c.client(c.kafka(1))
	for range 7 {
		r, err := cl.ProduceSync(c.ctx, &kgo.Record{Topic: "orders", Value: []byte("order")}).First()
		c.must(err)
		acknowledged = append(acknowledged, r)
	}
	c.awaitHealthy()
	c.commit("shop", "orders", 7)

	own := c.onBroker(1)
	for range watch.Polls(c.ctx, 100*time.Millisecond) {
		offsets, _ := own.TopicOffsets(c.ctx, "orders", 3) // the test fails below if an error lasts
		state, _ := standalone.Read(c.ctx, own)
		if len(offsets) == 1 && len(state.Topics) == 1 && len(state.Members) == 3 {
			return c, acknowledged
		}
	}
	t.Fatal("the broker does not get the state")
	return nil, nil
}

func (c *inCluster) wantNoStart(id int32) {
	c.t.Helper()
	if _, _, err := runCommand(rootCommand(), "serve", "--config", c.machineFile(id)); !errors.Is(err, leaving.ErrLeft) {
		c.t.Errorf("node %d may start again: %v", id, err)
	}
}

func (c *inCluster) wantForceRefused(text string) {
	c.t.Helper()
	if out, err := c.keepBroker(1, "--force", "--yes"); err == nil || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("want a refusal with %q: %v\n%s", text, err, out)
	}
	if state, err := leaving.Read(c.nodes[1].cfg.DataDir); err != nil || state.Stage != leaving.Open {
		c.t.Fatalf("the refusal has left the node in the state %+v: %v", state, err)
	}
}

func TestForcedLeaveNeedsNoNodeAndNoDataDir(t *testing.T) {
	c, acknowledged := startKeptCluster(t)
	c.stop(1)
	c.stop(3)

	out, err := c.keepBroker(1, "--force")
	if err == nil || !strings.Contains(out, "You lose least if you start") {
		t.Fatalf("want a question, and the advice to start the node: %v\n%s", err, out)
	}

	// Nothing can be written below a file, even by root.
	dir := c.nodes[1].cfg.DataDir
	c.must(os.RemoveAll(dir))
	writeFile(t, dir, []byte("damaged"))
	out, err = c.keepBroker(1, "--force", "--yes")
	if err != nil || !strings.Contains(out, "Node 3 could not be asked") || strings.Contains(out, "You lose least") {
		t.Fatalf("%v\n%s", err, out)
	}

	<-c.nodes[2].app.Left() // with node 3 it would be a majority again
	c.wantAlone(1, acknowledged)
	c.must(os.Remove(dir))
	c.wantNoStart(1)

	c.start(3)
	if out, err := c.keepBroker(1, "--force", "--yes"); err != nil {
		t.Fatalf("a second run fails: %v\n%s", err, out)
	}
	<-c.nodes[3].app.Left()
}

func TestForcedLeaveEndsANodeWithoutMajority(t *testing.T) {
	c, acknowledged := startKeptCluster(t)
	c.stop(2)
	c.stop(3)

	out, err := c.keepBroker(1, "--force", "--yes")
	if err != nil || !strings.Contains(out, "those nodes are a majority") || c.nodes[1].app != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	c.wantAlone(1, acknowledged)
}

func TestForcedLeaveRefusesWhileOthersServe(t *testing.T) {
	c, _ := startKeptCluster(t)
	c.stop(1)
	c.wantForceRefused("node 2 still serves clients")
}

func TestForcedLeaveRefusesIfARunningMemberCannotBeAsked(t *testing.T) {
	c, _ := startKeptCluster(t)
	for id := range c.nodes {
		c.stop(id)
	}

	raftPort, err := new(net.ListenConfig).Listen(c.ctx, "tcp", c.nodes[2].cfg.Raft.Advertise)
	c.must(err)
	defer raftPort.Close()
	c.wantForceRefused("node 2 runs, and may serve clients")
}

func TestForcedLeaveReplacesADamagedNote(t *testing.T) {
	c, acknowledged := startKeptCluster(t)
	for id := range c.nodes {
		c.stop(id)
	}
	writeFile(t, filepath.Join(c.nodes[1].cfg.DataDir, leaving.FileName), []byte("{"))

	if _, err := c.keepBroker(1, "--yes"); err == nil || !strings.Contains(err.Error(), "--force") {
		t.Errorf("the refusal does not name the way out: %v", err)
	}
	if out, err := c.keepBroker(1, "--force", "--yes"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	c.wantAlone(1, acknowledged)
	if _, err := leaving.OpenSwitch(c.nodes[1].cfg.DataDir); !errors.Is(err, leaving.ErrLeft) {
		t.Errorf("data_dir alone does not keep the node from starting: %v", err)
	}
}
