package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/admin"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/node"
	"lockstep/internal/node/firstwrite"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// machineFile returns the configuration file on the machine of a node.
func (c *inCluster) machineFile(id int32) string {
	cfg := c.nodes[id].cfg
	file := cfg.DataDir + ".yaml"
	writeFile(c.t, file, fmt.Appendf(nil, "node: {id: %d}\ncluster: {id: %s}\ndata_dir: %s\nlisteners: [%s]\nbroker: {bootstrap_server: %s}\n"+
		"admin: {listen: %s}\nraft: {peers: [{id: %[1]d, address: %[7]s}]}\n", id, cfg.Cluster.ID, cfg.DataDir, cfg.Listeners[0],
		cfg.Broker.BootstrapServer, cfg.Admin.Listen, cfg.Raft.Advertise))
	return file
}

// keepBroker runs lockstep leave --keep-this-broker on the machine of a node.
func (c *inCluster) keepBroker(id int32, flags ...string) (string, error) {
	var out strings.Builder
	done := make(chan error, 1)
	cmd := c.keepCommand(id, &out, flags...)
	go func() { done <- cmd.Execute() }()

	err := c.stopWhenLeft(id, done)
	return out.String(), err
}

// stopWhenLeft does what the node's process would, until the command is done.
func (c *inCluster) stopWhenLeft(id int32, done <-chan error) error {
	if app := c.nodes[id].app; app != nil {
		select {
		case <-app.Left():
			c.stop(id)
		case err := <-done:
			return err
		}
	}
	return <-done
}

func (c *inCluster) keepCommand(id int32, out io.Writer, flags ...string) *cobra.Command {
	root := rootCommand()
	root.SetIn(strings.NewReader(""))
	root.SetOut(out)
	root.SetArgs(append([]string{"leave", "--keep-this-broker", "--nodes-only", "--config", c.machineFile(id)}, flags...))
	root.SilenceErrors = true
	root.SilenceUsage = true
	return root
}

func (c *inCluster) setStage(id int32, stage leaving.Stage, kept int32) error {
	client := admin.NewClient(nil)
	defer client.Close()
	return client.SetStage(c.ctx, c.nodes[id].cfg.Admin.Listen, id, leaving.State{Stage: stage, Kept: kept}, true)
}

// keepWriting writes to every partition of a topic until the returned function is called, which returns the acknowledged records.
func (c *inCluster) keepWriting(topic string, partitions int32) (stop func() []*kgo.Record) {
	cl := c.client(c.kafka(1))
	ctx, cancel := context.WithCancel(c.ctx)
	done, running := make(chan []*kgo.Record, 1), make(chan struct{}, 1)
	go func() {
		var acknowledged []*kgo.Record
		for i := int32(0); ctx.Err() == nil; i++ {
			if r, err := cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: i % partitions, Value: fmt.Append(nil, i)}).First(); err == nil {
				acknowledged = append(acknowledged, r)
			}
			if i >= partitions {
				watch.Signal(running)
			}
		}
		done <- acknowledged
	}()

	select {
	case <-running:
	case <-ctx.Done():
	}
	return func() []*kgo.Record {
		cancel()
		cl.Close() // only this ends the wait for a batch that was sent
		return <-done
	}
}

func TestKeptBrokerHasEverythingAndNoNodeReturns(t *testing.T) {
	c := startWithWitness(t, 3)
	c.createTopic(1, "orders", 3)
	c.led(1, "orders")
	c.awaitHealthy()
	c.produce(c.client(c.kafka(1)), "orders", "early", 1, 7) // an offset beyond the log end would be lowered
	c.commit("shop", "orders", 7)
	stop := c.keepWriting("orders", 3)

	if _, err := c.keepBroker(2); err == nil || watch.Closed(c.nodes[2].app.Left()) {
		t.Fatalf("the command did not wait for a yes: %v", err)
	}
	if out, err := c.keepBroker(2, "--yes", "--disconnect-clients"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	acknowledged := stop()

	for id, n := range c.nodes {
		if id != 2 {
			<-n.app.Left()
			c.stop(id)
		}
		if _, err := node.NewProcess(nil, n.cfg, "", version, hclog.NewNullLogger(), node.LogOutput{}); !errors.Is(err, leaving.ErrLeft) {
			t.Errorf("node %d starts again: %v", id, err)
		}
	}
	c.wantAlone(2, acknowledged)
	if out, err := c.keepBroker(2, "--yes"); err != nil {
		t.Errorf("a second run fails: %v\n%s", err, out)
	}
}

// wantAlone checks the records, the committed offset and the configs of the topic orders on a broker.
func (c *inCluster) wantAlone(id int32, acknowledged []*kgo.Record) {
	own := c.onBroker(id)
	if _, err := standalone.Read(c.ctx, own); !errors.Is(err, standalone.ErrNoState) {
		c.t.Errorf("the broker keeps a state that will be outdated: %v", err)
	}

	offsets, err := own.TopicOffsets(c.ctx, "orders", 3)
	if err != nil || len(offsets) != 1 || offsets[0].Offset != 7 {
		c.t.Errorf("the committed offsets are %+v: %v", offsets, err)
	}
	if config, err := own.OwnTopicConfig(c.ctx, "orders"); err != nil || broker.HasPermissive(config) {
		c.t.Errorf("the topic's configs are %v: %v", config, err)
	}

	if len(acknowledged) == 0 {
		c.t.Fatal("no record was acknowledged")
	}
	cl := c.client(c.nodes[id].cfg.Broker.BootstrapServer, kgo.ConsumeTopics("orders"))
	for len(acknowledged) > 0 && c.ctx.Err() == nil {
		for got := range cl.PollFetches(c.ctx).RecordsAll() {
			acknowledged = slices.DeleteFunc(acknowledged, func(r *kgo.Record) bool {
				return r.Partition == got.Partition && r.Offset == got.Offset && string(r.Value) == string(got.Value)
			})
		}
	}
	if len(acknowledged) > 0 {
		c.t.Errorf("the broker lacks %d acknowledged records", len(acknowledged))
	}
}

func TestClosedNodeStaysClosedUntilItIsOpened(t *testing.T) {
	c := startInCluster(t)
	c.awaitCatalog(2)
	responds := func() bool {
		_, responded := c.askOnce(2, kmsg.NewPtrApiVersionsRequest())
		return responded
	}

	c.must(c.setStage(2, leaving.Closed, 1))
	c.stop(2)
	c.start(2)
	if responds() {
		t.Fatal("a restart has opened the node")
	}
	for !slices.ContainsFunc(c.nodes[1].app.Status().Findings, func(f finding.Finding) bool { return f.Kind == finding.Leaving && f.Node == 2 }) {
		if !watch.Pause(c.ctx, 20*time.Millisecond) {
			t.Fatal("status does not name the closed node")
		}
	}
	if _, err := c.keepBroker(2, "--yes"); err == nil || !strings.Contains(err.Error(), "node 1 is the one that is kept") {
		t.Errorf("two brokers would be kept: %v", err)
	}

	c.must(c.setStage(2, leaving.Open, 1))
	if !responds() {
		t.Error("the node is not open again")
	}
}

func TestNodeLeavesOnlyWhenItsBrokerIsReady(t *testing.T) {
	c := startInCluster(t)
	c.awaitCatalog(1)
	c.must(c.setStage(1, leaving.Closed, 1))

	if err := c.setStage(1, leaving.Left, 1); err == nil {
		t.Error("the kept node has left without handing anything to its broker")
	}
	if err := c.setStage(2, leaving.Left, 1); err == nil {
		t.Error("a node that serves clients has left")
	}
}

func TestFirstWriteEndsTheRollback(t *testing.T) {
	for name, write := range map[string]func(founderCluster){
		"a record":         func(c founderCluster) { c.produce(c.client(c.kafka(1)), "orders", "after", 1, 1) },
		"a commit":         func(c founderCluster) { c.commit("shop", "orders", 1) },
		"an admin command": func(c founderCluster) { c.mustRun(1, "log-level", "info") },
		"a new topic": func(c founderCluster) {
			c.request(1, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("new")}}, AllowAutoTopicCreation: true})
			c.led(1, "new")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newFounderCluster(t, 1, moveSettings)
			dir := c.nodes[1].cfg.DataDir
			c.must(os.MkdirAll(dir, 0o700))
			c.must(firstwrite.Create(dir))

			c.move()
			c.read(c.kafka(1), "orders", 0, 1)
			if !firstwrite.IsAwaited(dir) {
				t.Fatal("adopting and reading count as a write")
			}
			write(c)
			if firstwrite.IsAwaited(dir) {
				t.Error("a rollback would lose this write")
			}
		})
	}
}

func TestStatusOfTheFirstNodeDoesNotMissTheOthers(t *testing.T) {
	c := newFounderCluster(t, 3, moveSettings)
	c.nodes[1].stopBroker()
	c.start(1)
	c.waits("waiting for the broker")

	st := c.nodes[1].app.Status()
	if said := fmt.Sprint(st.Summary()); len(st.Nodes) != 1 || strings.Contains(said, "another node") || !strings.Contains(said, "while the broker starts") {
		t.Errorf("%d nodes are listed, and the summary is %s", len(st.Nodes), said)
	}
}
