package node

import (
	"context"
	"net"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/cluster/status"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/node/parts"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/lifecycle"
	"lockstep/transport"
)

// Process is a Node or a witness. Node and core document the methods.
type Process interface {
	Open() error
	Drain(ctx context.Context)
	Close() error
	Monitor() parts.Knowledge
	Status() status.Cluster
	Addrs() []net.Addr
	Failed() (raft, applier <-chan struct{})
	Err() error
	Left() <-chan struct{}
	OnStateMemory(func(bytes int))
	WrapStores(raftnode.StoreWrapper)
}

// NewProcess creates a witness if node.witness is set, and otherwise a Node. Clients, peers, the broker and the admin port all use
// network, which is nil for TCP. configFile is the source of cfg, or empty.
func NewProcess(network transport.Network, cfg configs.Config, configFile, version string, log hclog.Logger, output LogOutput) (Process, error) {
	stage, err := leaving.OpenSwitch(cfg.DataDir)
	if err != nil {
		return nil, err
	}

	c := core{cfg: cfg, program: program{configFile, version, output, network}, log: log, stage: stage, certs: newCertificates(log.Named("tls"))}
	if cfg.Node.Witness {
		return newWitness(c)
	}
	return newNode(c)
}

// core is what a Node and a witness have in common.
type core struct {
	cfg     configs.Config
	program program
	log     hclog.Logger
	stage   *leaving.Switch
	certs   certificates

	raft   *raftnode.Node
	parts  *parts.Parts
	topics *topicdefaults.Defaults
	admin  *adminPort

	stack lifecycle.Stack
}

// program is what the program that runs the process provides, besides the settings.
type program struct {
	configFile string
	version    string
	output     LogOutput
	network    transport.Network
}

// initRaft takes a nil broker on a witness.
func (c *core) initRaft(broker raftnode.LocalBroker) error {
	cfg, err := raftConfig(c.cfg, c.program.version, c.certs, c.log)
	if err != nil {
		return err
	}
	cfg.Broker = broker
	c.raft = raftnode.New(cfg)
	c.raft.UseNetwork(c.program.network)
	return c.raft.Init()
}

// Open starts the components. Call Close even if it fails.
func (c *core) Open() error { return c.stack.Open() }

// Close stops the components in reverse order.
func (c *core) Close() error { return c.stack.Close() }

// Monitor returns what the node knows of the cluster.
func (c *core) Monitor() parts.Knowledge { return c.parts.Knowledge() }

// Status reports on the cluster as the node sees it.
func (c *core) Status() status.Cluster { return c.parts.Reporter.Status() }

// Left is closed when the node has left its cluster, and the process must end.
func (c *core) Left() <-chan struct{} { return c.stage.Stopped() }

// OnStateMemory has f called with the bytes of the replicated state after each measurement. Call it before Open.
func (c *core) OnStateMemory(f func(bytes int)) { c.parts.StateSize.OnMeasured = f }

// WrapStores gives the process the disk of a simulator. Call it before Open.
func (c *core) WrapStores(w raftnode.StoreWrapper) { c.raft.WrapStores(w) }
