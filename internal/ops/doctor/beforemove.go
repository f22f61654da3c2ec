package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/node"
	"lockstep/internal/node/prescanfile"
	"lockstep/internal/ops/kafkaconf"
)

// RunningBroker says how to reach a broker before the move, while it still serves clients on the port that its node will take.
type RunningBroker struct {
	Addr          string // --broker
	CommandConfig string // --command-config
	Name          string // the host name in its certificate; default: the host of Addr

	DryRun      bool                            // what is read is not saved for the node
	InContainer bool                            // a container that init knows
	WillCutOff  bool                            // --cut-off
	CutOff      func(ctx context.Context) error // returns why lockstep cut-off would fail
}

// Find returns the connection settings for that broker, or nil if no move is pending.
func (r RunningBroker) Find(ctx context.Context, cfg configs.Config) (*broker.Config, error) {
	bc, _, err := r.AtClientsPort(cfg)
	if err != nil {
		return nil, err
	}
	if r.Addr == "" && (!movePending(cfg) || !refuses(ctx, cfg.Broker.BootstrapServer) || refuses(ctx, bc.BootstrapServer)) {
		return nil, nil
	}
	return &bc, nil
}

// AtClientsPort returns how a client on this machine connects to a port of the node, whoever listens there. fits is false if no
// listener has the protocol of CommandConfig.
func (r RunningBroker) AtClientsPort(cfg configs.Config) (bc broker.Config, fits bool, err error) {
	var props kafkaconf.Properties
	if r.CommandConfig != "" {
		if props, err = kafkaconf.ReadClient(r.CommandConfig); err != nil {
			return bc, false, fmt.Errorf("--command-config: %w", err)
		}
	}

	addr, name := formerListener(cfg, props.ClientProtocol())
	if r.Addr != "" {
		addr = r.Addr
		if name, _, err = net.SplitHostPort(addr); err != nil {
			return bc, false, fmt.Errorf("--broker %q: write HOST:PORT", addr)
		}
	}
	bc = broker.Config{BootstrapServer: addr, RequestTimeout: min(cfg.Broker.RequestTimeout, requestTimeout), Logger: hclog.NewNullLogger()}
	if bc.TLS, bc.SASL, err = kafkaconf.ClientSecurity(props, cmp.Or(r.Name, name)); err != nil {
		return bc, false, fmt.Errorf("--command-config: %w", err)
	}
	fits = slices.ContainsFunc(cfg.Listeners, func(l configs.Listener) bool { return l.SecurityProtocol() == props.ClientProtocol() })
	return bc, fits, nil
}

// movePending reports whether the node's first start will adopt the broker's existing topics and clients.
func movePending(cfg configs.Config) bool {
	return cfg.TakesOver() && neverStarted(cfg.DataDir)
}

func refuses(ctx context.Context, addr string) bool {
	c, err := (&net.Dialer{Timeout: requestTimeout}).DialContext(ctx, "tcp", addr)
	if err == nil {
		_ = c.Close() // nothing was sent
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// formerListener returns the address and advertised host of the node's listener for protocol, or else of its first listener.
func formerListener(cfg configs.Config, protocol string) (addr, name string) {
	l := cfg.Listeners[max(0, slices.IndexFunc(cfg.Listeners, func(l configs.Listener) bool {
		return l.Authenticated() == configs.Authenticated(protocol) && l.Encrypted() == configs.Encrypted(protocol)
	}))]
	host, port, _ := net.SplitHostPort(l.Address()) // the configuration is valid
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	name = host
	for _, advertised := range cfg.AdvertisedListeners {
		if advertised.Name == l.Name {
			name, _, _ = net.SplitHostPort(advertised.Address())
		}
	}
	return net.JoinHostPort(host, port), name
}

var errInterrupted = errors.New("interrupted while reading the topics: run doctor again to continue")

// ExamineBeforeMove runs doctor's checks while the broker is still on its old port, without its new listeners.
func (r RunningBroker) ExamineBeforeMove(ctx context.Context, cfg configs.Config, bc broker.Config, bars io.Writer) (found []Finding, err error) {
	own := newBrokerLists(bc)
	defer func() { err = errors.Join(err, own.close()) }()
	if old := releaseFindings(ctx, own.CheckRelease); old != nil {
		return old, nil
	}
	ports := map[string]string{"raft.listen": cfg.Raft.Listen, "admin.listen": cfg.Admin.Listen}
	checks := append(machineChecks(cfg, own.Admin),
		runningCheck(func(ctx context.Context) (*Running, error) { return askRunning(ctx, cfg.Admin) }, ports))
	if cfg.Broker.AuthenticatesClients() {
		_, err := node.SCRAMKeys(cfg)
		checks = append(checks, keyFileCheck(cfg.SCRAM.KeyFile, cfg.DataDir, err))
	}
	first := Finding{Check: "broker", Severity: OK, What: "it still serves its clients at " + bc.BootstrapServer + ", where this node will"}
	var file *prescanfile.File
	if cfg.TakesOver() && !r.DryRun {
		file = new(prescanfile.Of(cfg))
	}
	var moved []Check
	m := newMove(cfg, own)
	m.WillCutOff, m.CutOff, m.InContainer = r.WillCutOff, r.CutOff, r.InContainer
	err = m.readAndSave(ctx, bc, own, file, bars)
	if ctx.Err() != nil {
		return nil, errors.Join(errInterrupted, m.Unsaved)
	}
	if err != nil {
		first.Severity, first.What = Error, fmt.Sprintf("the broker at %s does not list its topics: %v", bc.BootstrapServer, err)
		first.Why, first.Next = "doctor cannot tell whether anything blocks "+
			"the migration", "if it needs TLS or a login, name a super user's file with --command-config; --broker names another port"
	} else {
		m.Profile = examineAhead(ctx, cfg, bc, own.Admin)
		moved = append(moveChecks(m), ignoredCheck(ignoredCheckName, own.Admin), deadLettersCheck(own.Admin))
		checks = append(checks, settingsAtRestart(own.Admin, int64(cfg.Raft.MaxEntryBytes)), profileCheck(m.Profile))
		moved = append(moved, takenAwayCheck(own.Offered))
		if cfg.Broker.AuthorizerHasACLs {
			checks = append(checks, hostACLCheck(own.Admin, cfg.Broker, true))
		}
	}
	if cfg.Topics.Adopt != configs.AdoptAll {
		found = append(found, Finding{Check: "topics.adopt", Severity: Error, What: "it is " + cfg.Topics.Adopt,
			Why: "running clients would wait for lockstep adopt, and their producers could not continue", Next: "set it to all"})
	}
	found = slices.Concat([]Finding{first}, found, runChecks(ctx, append(moved, checks...)))
	// The other machines get their nodes after the migration.
	return slices.DeleteFunc(found, func(f Finding) bool { return f.isPeerDown && cfg.FoundsAlone() }), nil
}

// newMove returns a Move without topics. They are read before the checks run, because that can exceed the timeout of a check.
func newMove(cfg configs.Config, own brokerLists) *Move {
	m := &Move{Broker: own.Admin, ClusterID: cfg.Cluster.ID, MaxPartitions: fsm.MaxPartitions, WriteSegments: cfg.Recovery.WriteSegments,
		MaxBatchBytes: int64(cfg.LargestBatch()), Transactions: cfg.Transactions.Enabled, CopyRate: int64(cfg.Recovery.CopyBytesPerSecond),
		KeyFile: cfg.SCRAM.KeyFile != "", User: cfg.Broker.SASL.Username, HasPeers: len(cfg.Raft.Peers) > 1}
	if file, exists := cfg.NewClusterFile(); !exists {
		m.NewClusterFile = file
	}
	return m
}
