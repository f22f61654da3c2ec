package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/testkit/testaddr"
)

// initCluster runs nodes from the folders of lockstep init, each at a loopback address of its own.
type initCluster struct {
	*inCluster
	dir, root string
}

func (c *initCluster) run(args ...string) string {
	c.t.Helper()
	cmd, messages := rootCommand(), new(strings.Builder)
	cmd.SetErr(messages)
	out, _, err := runCommand(cmd, args...)
	if err != nil {
		c.t.Fatalf("lockstep %s: %v\n%s%s", strings.Join(args, " "), err, out, messages)
	}
	return out
}

func (c *initCluster) folder(id int32) string { return filepath.Join(c.dir, fmt.Sprint("node-", id)) }

func (c *initCluster) configFile(id int32) string {
	return filepath.Join(c.root, fmt.Sprint("node-", id), "etc/lockstep/lockstep.yaml")
}

// install installs a node's folder, and starts its broker and the node.
func (c *initCluster) install(id int32) {
	c.t.Helper()
	c.run("init", "install", c.folder(id))
	cfg, err := configs.Load(c.configFile(id), nil, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	if c.nodes[id] = (&testNode{cfg: cfg}); !cfg.Node.Witness {
		c.startBroker(id, filepath.Join(c.root, fmt.Sprint("broker", id)))
	}
	c.start(id)
}

// shownAtAdmin returns the serial number of the certificate at a node's admin port.
func (c *initCluster) shownAtAdmin(id int32) string {
	c.t.Helper()
	trust, err := admin.ClientTLS(filepath.Join(c.dir, "ca.pem"), "", "")
	if err != nil {
		c.t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", c.nodes[id].cfg.Admin.Listen, trust)
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

// A broker with records becomes two nodes and a witness, and then three nodes. After init, no
// command is told an address, a CA or a token.
func TestInitMovesABroker(t *testing.T) {
	if testing.Short() {
		t.Skip("long: runs a cluster in real time")
	}

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	c := &initCluster{&inCluster{t: t, ctx: ctx, nodes: map[int32]*testNode{}}, filepath.Join(t.TempDir(), "cluster"), t.TempDir()}
	t.Cleanup(c.close)
	first := testaddr.New()
	old, moved := first.FreePort(t), first.FreePort(t)
	var hosts []string
	for _, h := range []*testaddr.Host{first, testaddr.New(), testaddr.New(), testaddr.New()} {
		host, _, _ := net.SplitHostPort(h.Free(t))
		hosts = append(hosts, host)
	}
	oldAddr := net.JoinHostPort(hosts[0], strconv.Itoa(old))
	c.nodes[1] = &testNode{cfg: configs.Config{Broker: configs.Broker{BootstrapServer: oldAddr}, Listeners: []configs.Listener{{Host: hosts[0], Port: old}}}}
	c.startBroker(1, filepath.Join(c.root, "broker1"))
	c.createTopic(1, "orders", 1)
	want := c.produce(c.client(oldAddr), "orders", "before", 1, 5)

	c.run("init", hosts[0], hosts[1], "--witness", hosts[2], "--broker", oldAddr, "--dir", c.dir, "--root", c.root, "--set", "raft.groups=1",
		"--raft-port", strconv.Itoa(first.FreePort(t)), "--admin-port", strconv.Itoa(first.FreePort(t)), "--broker-port-offset", strconv.Itoa(moved-old))
	c.nodes[1].stopBroker()
	for id := range int32(3) {
		c.install(id + 1)
	}
	t.Setenv(configVariable, c.configFile(1))
	c.run("members", "set", "--witness", "3", "--wait", "1m")
	if got := c.run("members", "set", "--witness", "3", "--dry-run") + c.nodes[2].cfg.Cluster.ID; got != "nothing to change\nlockstep-embedded" {
		t.Errorf("the changes and the cluster id: %q", got)
	}
	join(want, c.produce(c.client(oldAddr), "orders", "after", 1, 5))

	before := c.shownAtAdmin(1)
	c.run("init", "renew", "--dir", c.dir)
	c.run("init", "install", c.folder(1), "--certificates")
	if c.shownAtAdmin(1) == before {
		t.Error("the node shows its old certificate")
	}
	c.run("init", "add", hosts[3], "--dir", c.dir)
	c.install(4)
	peers := c.nodes[4].cfg.Raft.Peers
	c.run("members", "set", peers[0].String()+","+peers[1].String(), peers[3].String(), "--remove", "--wait", "1m")
	c.run("status", "--wait", "1m")
	c.run("verify", "--wait", "1m")
	if got := c.read(c.nodes[4].cfg.Broker.BootstrapServer, "orders", 0, 10); !slices.Equal(got, want[0]) {
		t.Errorf("the last broker has %q", got)
	}
}

// 203.0.113.0/24 is for documentation: no machine has it, and nothing is dialled.
func TestInitInstallRefusesAnotherMachinesFolder(t *testing.T) {
	c := &initCluster{&inCluster{t: t}, filepath.Join(t.TempDir(), "cluster"), t.TempDir()}
	c.run("init", "--new", "203.0.113.1", "203.0.113.2", "203.0.113.3", "--dir", c.dir, "--root", c.root)
	if _, _, err := runCommand(rootCommand(), "init", "install", c.folder(3)); err == nil || !strings.Contains(err.Error(), "203.0.113.3") {
		t.Errorf("got %v, want a refusal that names the machine", err)
	}
	c.run("init", "install", c.folder(3), "--any-machine")
}
