package demo

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lockstep/configs"
)

// The ports between the demo's processes are chosen once per directory.
func TestDemoInternalPorts(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), KafkaPorts: []int{9092, 9093, 9094}, AdminPorts: []int{7501, 7502, 7503}}
	first, err := cfg.internalPorts()
	if err != nil {
		t.Fatal(err)
	}
	again, err := cfg.internalPorts()
	if err != nil || !slices.Equal(first.Raft, again.Raft) || !slices.Equal(first.Broker, again.Broker) {
		t.Errorf("%v, then %v: %v", first, again, err)
	}
	ln, err := net.Listen("tcp", loopback(first.Broker[1]))
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	cfg.KafkaPorts, cfg.AdminPorts = nil, nil // another program may have them
	if err := cfg.checkPorts(first); !errors.Is(err, errPortTaken) || !strings.Contains(err.Error(), cfg.Dir) {
		t.Errorf("with the port of a broker taken: %v", err)
	}
	if err := os.WriteFile(filepath.Join(cfg.Dir, "ports.json"), []byte(`{"raft":[1]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := cfg.internalPorts(); err == nil || !strings.Contains(err.Error(), "ports.json") {
		t.Errorf("with half a file: %v", err)
	}
}

// What the demo writes is what serve reads.
func TestDemoConfiguration(t *testing.T) {
	cfg := Config{Dir: filepath.Join(t.TempDir(), `a "b": #c`), KafkaPorts: []int{1, 2, 3}, AdminPorts: []int{4, 5, 6}}
	own := demoPorts{Raft: []int{11, 12, 13}, Broker: []int{21, 22, 23}}
	nodes := []demoNode{cfg.node(0, own), cfg.node(1, own), cfg.node(2, own)}
	if err := nodes[1].writeConfig(nodes); err != nil {
		t.Fatal(err)
	}
	got, err := configs.Load(nodes[1].config, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got.Node.ID != 2 || got.DataDir != filepath.Join(cfg.Dir, "node2", "data") || got.Broker.BootstrapServer != "127.0.0.1:22" ||
		got.Admin.Listen != "127.0.0.1:5" || got.Raft.Listen != "127.0.0.1:12" || got.AdvertisedListeners[0].Address() != "127.0.0.1:2" ||
		len(got.Raft.Peers) != 3 || got.Raft.Peers[2].Address != "127.0.0.1:13" {
		t.Errorf("configuration %+v", got)
	}
}

// A directory keeps the role of its third node, and the witness's file is one that serve reads.
func TestDemoWithAWitness(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), KafkaPorts: []int{1, 2}, AdminPorts: []int{4, 5, 6}}
	if err := cfg.Check(); err == nil {
		t.Error("two ports for three brokers are accepted")
	}
	cfg.Witness = true
	if err := cfg.Check(); err != nil {
		t.Fatal(err)
	}
	own, err := cfg.internalPorts()
	if err != nil {
		t.Fatal(err)
	}
	nodes := []demoNode{cfg.node(0, own), cfg.node(1, own), cfg.node(2, own)}
	for i, n := range nodes {
		if err := n.writeConfig(nodes); err != nil {
			t.Fatal(err)
		}
		if got, err := configs.Load(n.config, nil, nil); err != nil || got.Node.Witness != (i == 2) {
			t.Errorf("node %d: %+v, %v", n.id, got.Node, err)
		}
	}
	cfg.Witness = false
	if _, err := cfg.internalPorts(); err != nil || !cfg.Witness {
		t.Errorf("without the flag the directory has a witness: %t, %v", cfg.Witness, err)
	}

	three := Config{Dir: t.TempDir()}
	if _, err := three.internalPorts(); err != nil {
		t.Fatal(err)
	}
	three.Witness = true
	if _, err := three.internalPorts(); err == nil || !strings.Contains(err.Error(), "--data-dir "+three.Dir+"-witness") {
		t.Errorf("a witness in the directory of three brokers: %v", err)
	}
}
