package main

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/admin"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/sys/watch"
)

// lineHook calls a function with each line of a command's output, while the command waits.
type lineHook func(line string)

func (h lineHook) Write(p []byte) (int, error) {
	h(string(p))
	return len(p), nil
}

func TestLeaveWaitsUntilTheClientsHaveStopped(t *testing.T) {
	if testing.Short() {
		t.Skip("long: waits in real time for clients that might reconnect")
	}
	c := startInCluster(t)
	c.awaitHealthy()
	connect := func(node int32, id string) *kgo.Client {
		cl := c.client(c.kafka(node), kgo.ClientID(id))
		_, err := cl.SeedBrokers()[0].Request(c.ctx, &kmsg.MetadataRequest{})
		c.must(err)
		return cl
	}
	early := connect(3, "early\x1b[2J")

	var late *kgo.Client
	said, out := io.Pipe()
	cmd := c.keepCommand(1, io.MultiWriter(lineHook(func(line string) {
		if strings.HasPrefix(line, "Closing the nodes") {
			late = connect(2, "late")
		}
	}), out), "--yes")
	go func() { out.CloseWithError(cmd.Execute()) }()

	lines := bufio.NewScanner(said)
	awaitListed := func(name string) {
		for lines.Scan() {
			if strings.Contains(lines.Text(), "host 127.0.0.1, client id "+name) {
				c.wantOpen()
				return
			}
		}
		t.Fatalf("the command has ended without naming the client %s: %v", name, lines.Err())
	}
	awaitListed(`"early\x1b[2J"`)
	early.Close()
	awaitListed(`"late"`)
	late.Close()

	done := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.Discard, said)
		done <- err
	}()
	c.must(c.stopWhenLeft(1, done))
	<-c.nodes[2].app.Left()
	<-c.nodes[3].app.Left()
}

func (c *inCluster) wantOpen() {
	c.t.Helper()
	for id := range c.nodes {
		if _, responded := c.askOnce(id, kmsg.NewPtrApiVersionsRequest()); !responded {
			c.t.Errorf("node %d refuses clients", id)
		}
	}
}

func TestNodeWithAClientStaysOpen(t *testing.T) {
	c := startInCluster(t)
	c.awaitCatalog(2)
	c.askOnce(2, &kmsg.MetadataRequest{})

	client := admin.NewClient(nil)
	defer client.Close()
	addr := c.nodes[2].cfg.Admin.Listen
	err := client.SetStage(c.ctx, addr, 2, leaving.State{Stage: leaving.Closed, Kept: 1}, false)
	if !errors.Is(err, admin.ErrHasClients) {
		t.Errorf("closing returned %v", err)
	}

	st, err := client.LeaveStatus(c.ctx, addr)
	if err != nil || st.Stage != leaving.Open || len(st.Clients) != 1 || st.Clients[0].Connections != 1 {
		t.Errorf("the client has lost its connection: %+v, %v", st, err)
	}
}

func TestLeaveRefusesAQuarantinedTopicBeforeItClosesANode(t *testing.T) {
	if testing.Short() {
		t.Skip("long: waits in real time for the cluster to recover")
	}
	c := newFounderCluster(t, 1, moveSettings)
	c.move()
	c.produce(c.client(c.kafka(1)), "orders", "after", 1, 1)
	c.stop(1)
	c.produce(c.client(c.nodes[1].cfg.Broker.BootstrapServer), "orders", "direct", 1, 1)
	c.start(1)
	for !strings.Contains(strings.Join(new(c.nodes[1].app.Status()).Problems(), " "), "quarantines") {
		if !watch.Pause(c.ctx, 20*time.Millisecond) {
			t.Fatal("the direct write is not noticed")
		}
	}

	out, err := c.keepBroker(1, "--yes", "--disconnect-clients")
	if err == nil || !strings.Contains(err.Error(), "lockstep rebuild orders") || strings.Contains(out, "Closing") {
		t.Errorf("%v\n%s", err, out)
	}
}
