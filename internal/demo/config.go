package demo

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/shell"
)

const (
	Nodes = 3 // of a demo
	// Ports for connections between the demo's processes, chosen once per data directory.
	// Linux gives higher ports to outgoing connections.
	internalPortsFrom = 10_000
	internalPortsTo   = 32_000
	portTries         = 200

	DefaultDir = "data/demo" // of --data-dir
)

var errPortTaken = errors.New("port is taken")

// Config holds the flags of demo.
type Config struct {
	Dir        string
	KafkaPorts []int
	AdminPorts []int
	Witness    bool // the last node is a witness: a voter without a broker

	DefaultAdmin string // what commands ask without --admin
}

// Check returns what is wrong with the flags.
func (c *Config) Check() error {
	if c.Dir == "" {
		return errors.New("--data-dir is empty")
	}
	seen := make(map[int]string)
	for _, f := range []struct {
		flag  string
		ports []int
	}{{"--kafka-ports", c.KafkaPorts}, {"--admin-ports", c.AdminPorts}} {
		// A witness serves no clients.
		if len(f.ports) != Nodes && (f.flag != "--kafka-ports" || len(f.ports) != c.brokers()) {
			return fmt.Errorf("%s names %d ports: it takes %d, one per node", f.flag, len(f.ports), Nodes)
		}
		for _, p := range f.ports {
			if p < 1 || p > 65535 {
				return fmt.Errorf("%s: port %d is not between 1 and 65535", f.flag, p)
			}
			if other, ok := seen[p]; ok {
				return fmt.Errorf("%s: port %d is already in %s", f.flag, p, other)
			}
			seen[p] = f.flag
		}
	}
	return nil
}

// brokers returns how many nodes have a broker.
func (c *Config) brokers() int {
	if c.Witness {
		return Nodes - 1
	}
	return Nodes
}

// errNoWitness is returned if --witness names a demo that began without one.
func (c *Config) errNoWitness() error {
	return fmt.Errorf("the demo in %s has three brokers, and a node keeps its role: for a witness stop that demo if it runs, and name another directory, as in --data-dir %s",
		c.Dir, shell.Quote(filepath.Clean(c.Dir)+"-witness"))
}

// demoPorts are the ports between the demo's own processes. A witness has none for a broker.
type demoPorts struct {
	Raft   []int `json:"raft"`
	Broker []int `json:"broker"`
}

// internalPorts returns the ports of the data directory. The first call chooses them. A directory
// with a witness sets c.Witness.
func (c *Config) internalPorts() (demoPorts, error) {
	file := filepath.Join(c.Dir, "ports.json")
	p, found, err := durable.ReadJSON[demoPorts](file)
	if found {
		if err != nil || len(p.Raft) != Nodes || len(p.Broker) != Nodes && len(p.Broker) != Nodes-1 {
			return p, fmt.Errorf("%s was not written by a demo; remove it to choose new ports", file)
		}
		if c.Witness && len(p.Broker) == Nodes {
			return p, c.errNoWitness()
		}
		c.Witness = len(p.Broker) < Nodes
		return p, nil
	}
	if err != nil {
		return p, fmt.Errorf("read the demo's ports: %w", err)
	}
	free, err := freePorts(Nodes+c.brokers(), slices.Concat(c.KafkaPorts, c.AdminPorts))
	if err != nil {
		return p, err
	}
	p = demoPorts{Raft: free[:Nodes], Broker: free[Nodes:]}
	if err := durable.WriteJSON(file, p); err != nil {
		return p, fmt.Errorf("note the demo's ports: %w", err)
	}
	return p, nil
}

// freePorts finds n ports on which no process listens.
func freePorts(n int, not []int) ([]int, error) {
	var out []int
	for try := 0; len(out) < n; try++ {
		if try == portTries {
			return nil, fmt.Errorf("no free ports found on 127.0.0.1 between %d and %d", internalPortsFrom, internalPortsTo)
		}
		port := internalPortsFrom + rand.IntN(internalPortsTo-internalPortsFrom)
		if slices.Contains(out, port) || slices.Contains(not, port) || checkFree(port) != nil {
			continue
		}
		out = append(out, port)
	}
	return out, nil
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// checkFree reports whether a port can be bound.
func checkFree(port int) error {
	ln, err := net.Listen("tcp", loopback(port))
	if errors.Is(err, syscall.EADDRINUSE) {
		return errPortTaken
	}
	if err != nil {
		return err
	}
	return ln.Close()
}

// checkPorts returns an error for the first port that is not free, with the next step.
func (c *Config) checkPorts(own demoPorts) error {
	for _, f := range []struct {
		flag    string
		ports   []int
		example string
	}{{"--kafka-ports", c.KafkaPorts[:min(len(c.KafkaPorts), c.brokers())], "19092,19093,19094"}, {"--admin-ports", c.AdminPorts, "17501,17502,17503"}} {
		for _, p := range f.ports {
			if err := checkFree(p); err != nil {
				return fmt.Errorf("127.0.0.1:%d (%s): %w; stop what listens there, or choose others, as in %s %s",
					p, f.flag, err, f.flag, f.example)
			}
		}
	}
	for _, p := range slices.Concat(own.Raft, own.Broker) {
		if err := checkFree(p); err != nil {
			return fmt.Errorf("127.0.0.1:%d, which the demo in %s uses between its processes: %w; is that demo running? Else use another --data-dir",
				p, c.Dir, err)
		}
	}
	return nil
}

// ConfigFile returns the file of a node of the demo in dir. The node's other files lie beside it.
func ConfigFile(dir string, id int) string {
	return filepath.Join(dir, "node"+strconv.Itoa(id), "lockstep.yaml")
}

// node describes one node of the demo.
func (c *Config) node(i int, own demoPorts) demoNode {
	config := ConfigFile(c.Dir, i+1)
	dir := filepath.Dir(config)
	n := demoNode{id: i + 1, admin: loopback(c.AdminPorts[i]), raft: loopback(own.Raft[i]), dir: dir,
		config: config, log: filepath.Join(dir, "lockstep.log"), witness: i >= c.brokers()}
	if !n.witness {
		n.kafka = loopback(c.KafkaPorts[i])
		n.broker = loopback(own.Broker[i])
		n.brokerDir = filepath.Join(dir, "broker")
		n.brokerLog = filepath.Join(dir, "broker.log")
	}
	return n
}

// demoNode is one node of the demo: its addresses and files.
type demoNode struct {
	id                          int
	kafka, admin, raft, broker  string
	dir, config, log, brokerDir string
	brokerLog                   string
	witness                     bool // it has neither kafka nor a broker
}

// writeConfig writes the node's configuration file.
func (n *demoNode) writeConfig(all []demoNode) error {
	data, err := filepath.Abs(filepath.Join(n.dir, "data"))
	if err != nil {
		return err
	}
	backup := filepath.Join(data, "../../backup")
	var b strings.Builder
	fmt.Fprintf(&b, "# Node %d of lockstep demo, which overwrites this file at every start.\n", n.id)
	if n.witness {
		fmt.Fprintf(&b, "node: {id: %d, rack: rack-%d, witness: true}\n", n.id, n.id)
	} else {
		fmt.Fprintf(&b, "node: {id: %d, rack: rack-%d}\n", n.id, n.id)
		fmt.Fprintf(&b, "listeners: [\"PLAINTEXT://%s\"]\n", n.kafka)
		fmt.Fprintf(&b, "broker: {bootstrap_server: \"%s\"}\n", n.broker)
		fmt.Fprintf(&b, "backup: {to: %s, key_file: none, keep: 1h}\n", yamlText(backup))
	}
	fmt.Fprintf(&b, "cluster: {id: demo}\n")
	fmt.Fprintf(&b, "data_dir: %s\n", yamlText(data))
	fmt.Fprintf(&b, "raft:\n  listen: %s\n  peers:\n", n.raft)
	for _, p := range all {
		fmt.Fprintf(&b, "    - {id: %d, address: \"%s\"}\n", p.id, p.raft)
	}
	fmt.Fprintf(&b, "  leader_rebalance_delay: 1s\n")
	fmt.Fprintf(&b, "admin: {listen: \"%s\"}\n", n.admin)
	if err := errors.Join(os.MkdirAll(n.dir, 0o750), os.MkdirAll(backup, 0o750)); err != nil {
		return err
	}
	return os.WriteFile(n.config, []byte(b.String()), 0o640)
}

// yamlText quotes a string. JSON strings are valid YAML.
func yamlText(s string) string {
	raw, _ := json.Marshal(s) // cannot fail for a string
	return string(raw)
}
