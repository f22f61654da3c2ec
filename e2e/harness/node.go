//go:build e2e

package harness

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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
		Listeners           []string      `yaml:"listeners,omitempty"`
		AdvertisedListeners []string      `yaml:"advertised_listeners,omitempty"`
		Broker              brokerSection `yaml:"broker,omitempty"`
		Raft                raftSection   `yaml:"raft"`
		Admin               listenSection `yaml:"admin"`
		Log                 logSection    `yaml:"log"`
	}
	nodeSection struct {
		ID      int    `yaml:"id"`
		Rack    string `yaml:"rack"`
		Witness bool   `yaml:"witness,omitempty"`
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

// Program is a binary of this run.
type Program struct {
	Variable string // of the environment: a binary to use instead of building one
	tags     string
	mutants  bool   // it is built with the patches of internal/testkit/mutant
	command  string // its folder, in place of cmd/lockstep
	once     sync.Once
	dir      string
	path     string
	err      error
}

var (
	Built = Program{Variable: "LOCKSTEP_BIN"}
	// Sabotaged can be killed at named places, be made to make mistakes, and
	// takes marked batches unchecked.
	Sabotaged = Program{Variable: "LOCKSTEP_TEST_BIN", tags: "failpoints,poison", mutants: true}
	// BareRaftProgram is a node of hashicorp/raft alone.
	BareRaftProgram = Program{Variable: "BARERAFT_BIN", command: "e2e/bench/bareraft"}
	// BareBytesProgram moves bytes as three proxies must, and does nothing else.
	BareBytesProgram = Program{Variable: "BAREBYTES_BIN", command: "e2e/bench/barebytes"}
	weakBroker       = Program{Variable: "WEAKBROKER_BIN", command: "internal/testkit/weakbroker/run"}
)

// LockstepBinary returns the binary under test; the first call builds it.
func LockstepBinary(t *testing.T) string {
	t.Helper()
	return Built.Get(t)
}

func (p *Program) Get(t *testing.T) string {
	t.Helper()
	p.once.Do(func() { p.err = p.build() })
	if p.err != nil {
		t.Fatal(p.err)
	}
	return p.path
}

func (p *Program) build() (err error) {
	if p.path = os.Getenv(p.Variable); p.path != "" {
		return nil
	}
	if p.dir, err = os.MkdirTemp("", "lockstep-bin-*"); err != nil {
		return err
	}
	command := cmp.Or(p.command, "cmd/lockstep")
	p.path = filepath.Join(p.dir, filepath.Base(command))
	args, cgo := []string{"build", "-trimpath", "-o", p.path, "-tags", p.tags}, "0" // as make build does
	if os.Getenv("E2E_RACE") == "1" {
		args, cgo = append(args, "-race"), "1"
	}
	if p.mutants {
		if err := runGo(cgo, "run", "-trimpath", "./internal/testkit/mutant/overlay", p.dir); err != nil {
			return err
		}
		args = append(args, "-overlay", filepath.Join(p.dir, "overlay.json"))
	}
	return runGo(cgo, append(args, "./"+command)...)
}

// runGo runs the go command at the root of the checkout.
func runGo(cgo string, args ...string) error {
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Env = "..", append(os.Environ(), "CGO_ENABLED="+cgo)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

func removeBuilt() {
	for _, p := range []*Program{&Built, &Sabotaged, &BareRaftProgram, &BareBytesProgram, &weakBroker} {
		if p.dir != "" {
			_ = os.RemoveAll(p.dir)
		}
	}
}

// Node is one broker and the Lockstep proxy in front of it. Its methods are
// called from the test goroutine only.
type Node struct {
	ID        int
	Dir       string
	Bin       string
	Broker    *Broker // nil for a witness
	Witness   bool
	Upstream  string                // where the proxy looks for its broker
	Settings  []string              // key=value, given with --set
	Env       []string              // added to the environment of the proxy
	Through   []string              // a command that becomes the proxy, whose own command follows it
	Output    *os.File              // of the proxy, in place of LogFile; may be nil
	peerAddr  func(to *Node) string // where this node finds another; nil: where that one listens
	Secure    *AdminTLS             // how its admin port is asked; nil: in plain HTTP
	KafkaPort int
	RaftPort  int
	AdminPort int
	Proc      *Process

	alone *Machine // of a witness

	loggedBefore int // bytes of the log from the tests that had the cluster before
}

func (n *Node) KafkaAddr() string { return n.machine().Addr(n.KafkaPort) }
func (n *Node) AdminAddr() string { return n.machine().Addr(n.AdminPort) }
func (n *Node) RaftAddr() string  { return n.machine().Addr(n.RaftPort) }
func (n *Node) Rack() string      { return string(rune('a' + n.ID - 1)) }
func (n *Node) DataDir() string   { return filepath.Join(n.Dir, "data") }
func (n *Node) LogFile() string   { return filepath.Join(n.Dir, "lockstep.log") }
func (n *Node) ConfFile() string  { return filepath.Join(n.Dir, "lockstep.yaml") }
func (n *Node) Running() bool     { return n.Proc != nil && !n.Proc.Exited() }

// AdminTLS is how an admin port with TLS is asked: the files of commands, and a
// client for reading.
type AdminTLS struct {
	Flags  []string
	Client *http.Client
}

func (n *Node) AdminURL() string {
	if n.Secure != nil {
		return "https://" + n.AdminAddr()
	}
	return "http://" + n.AdminAddr()
}

// adminFlags are what a command that asks this node is given.
func (n *Node) adminFlags() []string {
	flags := []string{"--admin", n.AdminAddr()}
	if n.Secure != nil {
		flags = append(flags, n.Secure.Flags...)
	}
	return flags
}

// WriteConfig writes the node's YAML file; all nodes get the same peers.
func (n *Node) WriteConfig(all []*Node, clusterID string, groups int, logStore string) error {
	c := nodeConfig{
		Node:                nodeSection{ID: n.ID, Rack: n.Rack(), Witness: n.Witness},
		Cluster:             clusterPart{ID: clusterID},
		DataDir:             n.DataDir(),
		Listeners:           []string{"PLAINTEXT://" + n.KafkaAddr()},
		AdvertisedListeners: []string{"PLAINTEXT://" + n.KafkaAddr()},
		Broker:              brokerSection{BootstrapServer: n.Upstream},
		Raft:                raftSection{Listen: n.RaftAddr(), Advertise: n.raftAdvertised(), Groups: groups, LogStore: logStore},
		Admin:               listenSection{Listen: n.AdminAddr()},
		Log:                 logSection{Level: EnvOr("E2E_LOG_LEVEL", "info"), Format: "text"},
	}
	if n.Witness {
		c.Listeners, c.AdvertisedListeners = nil, nil
	}
	for _, p := range all {
		at := p.raftAdvertised()
		if p != n && n.peerAddr != nil {
			at = n.peerAddr(p)
		}
		c.Raft.Peers = append(c.Raft.Peers, raftPeer{ID: p.ID, Address: at})
	}
	b, err := yaml.Marshal(c)
	if err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	if err := os.MkdirAll(n.Dir, 0o755); err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	return os.WriteFile(n.ConfFile(), b, 0o644)
}

// StartProxy starts lockstep serve; its log is appended to over restarts.
func (n *Node) StartProxy(t *testing.T) {
	t.Helper()
	out, err := os.OpenFile(n.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	n.addTokenIfProtected(t)
	args := append(slices.Clone(n.Through), n.Bin, "serve", "--config", n.ConfFile())
	for _, set := range n.Settings {
		args = append(args, "--set", set)
	}
	cmd := n.machine().Command(args[0], args[1:]...)
	cmd.Env = append(append(os.Environ(), ClockVariable+"="+n.clockFile()), n.Env...)
	cmd.Stdout, cmd.Stderr = cmp.Or(n.Output, out), cmp.Or(n.Output, out)
	if n.Proc, err = StartProcess(fmt.Sprintf("lockstep-%d", n.ID), cmd); err != nil {
		t.Fatal(err)
	}
}

// StopProxy is a planned stop (SIGTERM), after which the exit code must be 0.
func (n *Node) StopProxy(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := n.Proc.Stop(ctx); err != nil {
		t.Fatal(err)
	}
	if err := n.Proc.Err; err != nil {
		t.Errorf("lockstep of node %d was stopped by SIGTERM and ended with %v\n%s", n.ID, err, Tail(n.LogFile(), 20))
	}
}
