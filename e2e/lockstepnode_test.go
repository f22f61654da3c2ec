//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// The configuration of one node, as an operator writes it. It is spelled out
// here rather than taken from the configs package because the names of the keys
// are a promise, and the tests stand outside.
type (
	nodeConfig struct {
		Node                nodeSection   `yaml:"node"`
		Cluster             clusterPart   `yaml:"cluster"`
		DataDir             string        `yaml:"data_dir"`
		Listeners           []string      `yaml:"listeners"`
		AdvertisedListeners []string      `yaml:"advertised_listeners"`
		Broker              brokerSection `yaml:"broker"`
		Raft                raftSection   `yaml:"raft"`
		Admin               listenSection `yaml:"admin"`
		Log                 logSection    `yaml:"log"`
	}
	nodeSection struct {
		ID   int    `yaml:"id"`
		Rack string `yaml:"rack"`
	}
	clusterPart struct {
		ID string `yaml:"id"`
	}
	brokerSection struct {
		BootstrapServer string `yaml:"bootstrap_server"`
	}
	raftSection struct {
		Listen    string     `yaml:"listen"`
		Advertise string     `yaml:"advertise"`
		Peers     []raftPeer `yaml:"peers"`
		Groups    int        `yaml:"groups"`
		LogStore  string     `yaml:"log_store"`
	}
	raftPeer struct {
		ID      int    `yaml:"id"`
		Address string `yaml:"address"`
	}
	listenSection struct {
		Listen string `yaml:"listen"`
	}
	logSection struct {
		Level  string `yaml:"level"`
		Format string `yaml:"format"`
	}
)

// program is a binary of this run.
type program struct {
	variable string // of the environment: a binary to use instead of building one
	tags     string
	command  string // in place of lockstep
	once     sync.Once
	dir      string
	path     string
	err      error
}

var (
	built = program{variable: "LOCKSTEP_BIN"}
	// sabotaged can be killed at named places, be made to make mistakes, and
	// takes marked batches unchecked.
	sabotaged = program{variable: "LOCKSTEP_TEST_BIN", tags: "failpoints,mutants,poison"}
	// bareRaftProgram is a node of hashicorp/raft alone.
	bareRaftProgram = program{variable: "BARERAFT_BIN", command: "bareraft"}
	// byteFloorProgram moves bytes as three proxies must, and does nothing else.
	byteFloorProgram = program{variable: "BYTEFLOOR_BIN", command: "bytefloor"}
)

// lockstepBinary returns the binary under test; the first call builds it.
func lockstepBinary(t *testing.T) string {
	t.Helper()
	return built.get(t)
}

func (p *program) get(t *testing.T) string {
	t.Helper()
	p.once.Do(func() { p.err = p.build() })
	if p.err != nil {
		t.Fatal(p.err)
	}
	return p.path
}

func (p *program) build() (err error) {
	if p.path = os.Getenv(p.variable); p.path != "" {
		return nil
	}
	if p.dir, err = os.MkdirTemp("", "lockstep-bin-*"); err != nil {
		return err
	}
	command := p.command
	if command == "" {
		command = "lockstep"
	}
	p.path = filepath.Join(p.dir, command)
	args := []string{"build", "-o", p.path, "-tags", p.tags}
	if os.Getenv("E2E_RACE") == "1" {
		args = append(args, "-race")
	}
	cmd := exec.Command("go", append(args, "./cmd/"+command)...)
	cmd.Dir = ".."
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", command, err, out)
	}
	return nil
}

func removeBuilt() {
	for _, p := range []*program{&built, &sabotaged, &bareRaftProgram, &byteFloorProgram} {
		if p.dir != "" {
			_ = os.RemoveAll(p.dir)
		}
	}
}

// node is one broker and the Lockstep proxy in front of it. Its methods are
// called from the test goroutine only.
type node struct {
	id        int
	dir       string
	bin       string
	broker    *broker
	upstream  string                // where the proxy looks for its broker
	settings  []string              // key=value, given with --set
	env       []string              // added to the environment of the proxy
	peerAddr  func(to *node) string // where this node finds another; nil: where that one listens
	secure    *adminTLS             // how its admin port is asked; nil: in plain HTTP
	kafkaPort int
	raftPort  int
	adminPort int
	proc      *process

	loggedBefore int // bytes of the log from the tests that had the cluster before
}

func (n *node) kafkaAddr() string { return loopback(n.kafkaPort) }
func (n *node) adminAddr() string { return loopback(n.adminPort) }
func (n *node) raftAddr() string  { return loopback(n.raftPort) }
func (n *node) dataDir() string   { return filepath.Join(n.dir, "data") }
func (n *node) logFile() string   { return filepath.Join(n.dir, "lockstep.log") }
func (n *node) confFile() string  { return filepath.Join(n.dir, "lockstep.yaml") }
func (n *node) running() bool     { return n.proc != nil && !n.proc.exited() }

// adminTLS is how an admin port with TLS is asked: the files of commands, and a
// client for reading.
type adminTLS struct {
	flags  []string
	client *http.Client
}

func (n *node) adminURL() string {
	if n.secure != nil {
		return "https://" + n.adminAddr()
	}
	return "http://" + n.adminAddr()
}

func (n *node) adminClient() *http.Client {
	if n.secure != nil {
		return n.secure.client
	}
	return adminClient
}

// adminFlags are what a command that asks this node is given.
func (n *node) adminFlags() []string {
	flags := []string{"--admin", n.adminAddr()}
	if n.secure != nil {
		flags = append(flags, n.secure.flags...)
	}
	return flags
}

// writeConfig writes the node's YAML file; all nodes get the same peers.
func (n *node) writeConfig(all []*node, clusterID string, groups int, logStore string) error {
	c := nodeConfig{
		Node:                nodeSection{ID: n.id, Rack: string(rune('a' + n.id - 1))},
		Cluster:             clusterPart{ID: clusterID},
		DataDir:             n.dataDir(),
		Listeners:           []string{"PLAINTEXT://" + n.kafkaAddr()},
		AdvertisedListeners: []string{"PLAINTEXT://" + n.kafkaAddr()},
		Broker:              brokerSection{BootstrapServer: n.upstream},
		Raft:                raftSection{Listen: n.raftAddr(), Advertise: n.raftAddr(), Groups: groups, LogStore: logStore},
		Admin:               listenSection{Listen: n.adminAddr()},
		Log:                 logSection{Level: envOr("E2E_LOG_LEVEL", "info"), Format: "text"},
	}
	for _, p := range all {
		at := p.raftAddr()
		if p != n && n.peerAddr != nil {
			at = n.peerAddr(p)
		}
		c.Raft.Peers = append(c.Raft.Peers, raftPeer{ID: p.id, Address: at})
	}
	b, err := yaml.Marshal(c)
	if err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	if err := os.MkdirAll(n.dir, 0o755); err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	return os.WriteFile(n.confFile(), b, 0o644)
}

// startProxy starts lockstep serve; its log is appended to over restarts.
func (n *node) startProxy(t *testing.T) {
	t.Helper()
	out, err := os.OpenFile(n.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	args := []string{"serve", "--config", n.confFile()}
	for _, set := range n.settings {
		args = append(args, "--set", set)
	}
	cmd := exec.Command(n.bin, args...)
	cmd.Env = append(os.Environ(), n.env...)
	cmd.Stdout, cmd.Stderr = out, out
	if n.proc, err = startProcess(fmt.Sprintf("lockstep-%d", n.id), cmd); err != nil {
		t.Fatal(err)
	}
}

// stopProxy is a planned stop (SIGTERM), after which the exit code must be 0.
func (n *node) stopProxy(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := n.proc.stop(ctx); err != nil {
		t.Fatal(err)
	}
	if err := n.proc.err; err != nil {
		t.Errorf("lockstep of node %d was stopped by SIGTERM and ended with %v\n%s", n.id, err, tail(n.logFile(), 20))
	}
}
