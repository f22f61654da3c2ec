package main

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/weakbroker"
	"lockstep/kafkawire"
)

// askOnce sends a node one request on a new connection, and reports whether a response began.
func (c *inCluster) askOnce(id int32, req kmsg.Request) (conn net.Conn, responded bool) {
	c.t.Helper()
	conn, err := new(net.Dialer).DialContext(c.ctx, "tcp", c.kafka(id))
	if errors.Is(err, syscall.ECONNRESET) { // a closed node may be faster than the end of the dial
		return nil, false
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = conn.Close() })

	deadline, _ := c.ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	_, _ = conn.Write(kafkawire.AppendRequest(nil, kafkawire.RequestHeader{}, req)) // the read fails too
	_, err = conn.Read(make([]byte, 1))
	return conn, err == nil
}

func TestBrokerWithoutAuthorizer(t *testing.T) {
	if testing.Short() {
		t.Skip("long: three nodes in real time")
	}
	token := filepath.Join(t.TempDir(), "token")
	writeFile(t, token, []byte("0123456789abcdef"))
	c := startConfigured(t, 0, func(cfg *configs.Config) { cfg.Admin.TokenFile = token }, weakbroker.LaxAuthorizer)
	c.login = []string{"--token-file", token}
	c.awaitOutput(3, statusCommand, []string{"--output", "json"}, 0, `"authorizer": ?"required"`)
	c.createTopic(1, "payroll", 3)
	deletion := &kmsg.DeleteTopicsRequest{Version: 1, TopicNames: []string{"payroll"}, TimeoutMillis: 30_000}
	open, responded := c.askOnce(3, new(kmsg.ApiVersionsRequest))
	if !responded {
		t.Fatal("node 3 refuses clients while its broker has an authorizer")
	}

	c.weak = nil
	c.nodes[3].stopBroker()
	c.startBroker(3, t.TempDir())
	c.askOnce(3, deletion)
	if _, err := io.ReadAll(open); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("an open connection stays open")
	}
	if _, responded := c.askOnce(3, new(kmsg.ApiVersionsRequest)); responded {
		t.Error("a new connection is served")
	}
	c.awaitOutput(1, statusCommand, nil, exitFailed, "node 3 serves no client")
	c.awaitOutput(3, statusCommand, []string{"--ready"}, exitFailed, "requires an authorizer")
	c.led(1, "payroll", 3)

	// The node restarts, and no running broker has an authorizer.
	c.nodes[1].stopBroker()
	c.nodes[2].stopBroker()
	c.stop(3)
	c.start(3)
	c.askOnce(3, deletion)
	c.awaitOutput(3, statusCommand, nil, exitFailed, "node 3 serves no client")
	c.askOnce(3, deletion)
	if c.nodes[3].app.Status().Topics != 1 {
		t.Fatal("the topic was deleted through node 3")
	}

	c.awaitOutput(3, authorizerCommand, []string{"remove"}, 0, "accepted")
	for c.nodes[3].app.Status().Topics != 0 {
		c.askOnce(3, deletion)
		if !watch.Pause(c.ctx, statusAskEvery) {
			t.Fatal("node 3 serves no client after lockstep authorizer remove")
		}
	}
}

func TestStatusNamesDifferentListeners(t *testing.T) {
	if testing.Short() {
		t.Skip("long: three nodes in real time")
	}
	c := startConfigured(t, 0, func(cfg *configs.Config) {
		switch cfg.Node.ID {
		case 1:
			cfg.AllowedClients = []string{"PLAINTEXT:cluster"}
		case 2: // as init writes it for a container
			host, _, _ := net.SplitHostPort(cfg.Raft.Peers[1].Address)
			cfg.AllowedClients = []string{"PLAINTEXT:cluster", "PLAINTEXT:" + host}
		case 3:
			cfg.Listeners[0].Name, cfg.AdvertisedListeners[0].Name = "OUTER", "OUTER"
		}
	})
	c.awaitOutput(1, statusCommand, nil, 0, `listeners differs .*\[OUTER:PLAINTEXT\] on node 3`,
		`allowed_clients differs \(\[PLAINTEXT:cluster\] on node 1, \[PLAINTEXT:cluster\] on node 2, \[\] on node 3`)
}
