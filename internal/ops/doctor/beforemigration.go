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
	"lockstep/internal/node/prescanfile"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/kafkawire"
)

// RunningBroker describes how to reach a broker before the migration, while it still serves clients on the node's future port.
type RunningBroker struct {
	Addr          string // --broker
	CommandConfig string // --command-config
	TLSServerName string // the host name in the broker's certificate; by default the host of Addr

	DryRun      bool                            // do not save the scan of the topics for the node
	InContainer bool                            // the broker runs in a container that init has configured
	WillCutOff  bool                            // --cut-off: lockstep cut-off will disconnect the clients before the broker stops
	CheckCutOff func(ctx context.Context) error // returns why lockstep cut-off would fail
}

// ConfigIfMigrationPending returns the connection settings for the running broker, or nil if no migration is pending.
func (r RunningBroker) ConfigIfMigrationPending(ctx context.Context, cfg configs.Config) (*broker.Config, error) {
	bc, _, err := r.ClientConfig(cfg)
	if err != nil {
		return nil, err
	}
	if r.Addr == "" && (!migrationPending(cfg) || !isPortClosed(ctx, cfg.Broker.BootstrapServer) || isPortClosed(ctx, bc.BootstrapServer)) {
		return nil, nil
	}
	return &bc, nil
}

// ClientConfig returns the settings with which a local client connects to the client port, whether the broker or the node listens
// there. matches is false if no listener has the protocol of CommandConfig.
func (r RunningBroker) ClientConfig(cfg configs.Config) (bc broker.Config, matches bool, err error) {
	var props kafkaconf.Properties
	if r.CommandConfig != "" {
		if props, err = kafkaconf.ReadClient(r.CommandConfig); err != nil {
			return bc, false, fmt.Errorf("--command-config: %w", err)
		}
	}

	addr, name := clientListener(cfg, props.ClientProtocol())
	if r.Addr != "" {
		addr = r.Addr
		if name, _, err = net.SplitHostPort(addr); err != nil {
			return bc, false, fmt.Errorf("--broker %q: write HOST:PORT", addr)
		}
	}
	bc = broker.Config{BootstrapServer: addr, RequestTimeout: min(cfg.Broker.RequestTimeout, requestTimeout), Logger: hclog.NewNullLogger()}
	if bc.TLS, bc.SASL, err = kafkaconf.ClientSecurity(props, cmp.Or(r.TLSServerName, name)); err != nil {
		return bc, false, fmt.Errorf("--command-config: %w", err)
	}
	matches = slices.ContainsFunc(cfg.Listeners, func(l configs.Listener) bool { return l.SecurityProtocol() == props.ClientProtocol() })
	return bc, matches, nil
}

// migrationPending reports whether the node's first start will adopt the broker's existing topics and clients.
func migrationPending(cfg configs.Config) bool {
	return cfg.TakesOver() && neverStarted(cfg.DataDir)
}

func isPortClosed(ctx context.Context, addr string) bool {
	c, err := (&net.Dialer{Timeout: requestTimeout}).DialContext(ctx, "tcp", addr)
	if err == nil {
		_ = c.Close() // nothing was sent
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// clientListener returns the address and advertised host of the node's listener for protocol, or else of its first listener.
func clientListener(cfg configs.Config, protocol string) (addr, name string) {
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

// ExamineBeforeMigration runs doctor's checks while the broker is still on its old port, without its new listeners.
func (r RunningBroker) ExamineBeforeMigration(ctx context.Context, cfg configs.Config, bc broker.Config,
	w io.Writer) (found []Finding, err error) {
	local := newBrokerClients(bc)
	defer func() { err = errors.Join(err, local.close()) }()
	if old := releaseFindings(ctx, local.CheckRelease); old != nil {
		return old, nil
	}
	ports := map[string]string{"raft.listen": cfg.Raft.Listen, "admin.listen": cfg.Admin.Listen}
	checks := append(machineChecks(cfg, local.Admin),
		runningNodeCheck(func(ctx context.Context) (*NodeReport, error) { return askNodeReport(ctx, cfg.Admin) }, ports))
	if cfg.Broker.AuthenticatesClients() {
		checks = append(checks, keyFileCheck(cfg))
	}
	head := Finding{Check: "broker", Severity: OK,
		What: "the broker still serves its clients at " + bc.BootstrapServer + ", the node's future address"}
	var file *prescanfile.File
	if cfg.TakesOver() && !r.DryRun {
		file = new(prescanfile.Of(cfg))
	}
	var migration []Check
	m := newMigration(cfg, local)
	m.WillCutOff = r.WillCutOff
	m.CheckCutOff = r.CheckCutOff
	m.InContainer = r.InContainer
	err = m.scanAndSave(ctx, bc, local, file, w)
	if ctx.Err() != nil {
		return nil, errors.Join(errInterrupted, m.SaveErr)
	}
	if err != nil {
		head.Severity = Error
		head.What = fmt.Sprintf("the broker at %s does not list its topics: %v", bc.BootstrapServer, err)
		head.Why = "doctor cannot tell whether anything blocks the migration"
		head.Next = "if it needs TLS or a login, pass a super user's properties as --command-config; if it has another port, pass --broker"
	} else {
		m.Profile = examineInAdvance(ctx, cfg, bc, local.Admin)
		migration = append(migrationChecks(m), ignoredConfigsCheck(ignoredCheckName, local.Admin), deadLettersCheck(local.Admin))
		checks = append(checks, settingsAtRestartCheck(local.Admin, int64(cfg.Raft.MaxEntryBytes)), profileCheck(m.Profile))
		migration = append(migration, lostAPIsOfTopics(local.Offered, m.Topics), expiredRecordsCheck(local.Admin, m.Topics))
		if cfg.Broker.AuthorizerHasACLs {
			checks = append(checks, hostACLCheck(local.Admin, cfg.Broker, true))
		}
	}
	if cfg.Topics.Adopt != configs.AdoptAll {
		found = append(found, Finding{Check: "topics.adopt", Severity: Error, What: "topics.adopt is set to " + cfg.Topics.Adopt,
			Why: "running clients would wait for lockstep adopt, and their producers could not continue", Next: "set topics.adopt to all"})
	}
	found = slices.Concat([]Finding{head}, found, runChecks(ctx, append(migration, checks...)))
	// The other nodes are started after the migration, so it is expected that they are down.
	return slices.DeleteFunc(found, func(f Finding) bool { return f.isPeerDown && cfg.FoundsAlone() }), nil
}

// newMigration returns a Migration without Topics. The caller scans them before it runs the checks, because a scan can take longer than a
// check may.
func newMigration(cfg configs.Config, local brokerClients) *Migration {
	m := &Migration{Broker: local.Admin, ClusterID: cfg.Cluster.ID, MaxPartitions: fsm.MaxPartitions,
		WriteSegments: cfg.Recovery.WriteSegments, MaxBatchBytes: int64(cfg.LargestBatch()), TransactionsEnabled: cfg.Transactions.Enabled,
		CopyRate: int64(cfg.Recovery.CopyBytesPerSecond), HasKeyFile: cfg.SCRAM.KeyFile != "", User: cfg.Broker.SASL.Username,
		HasPeers: len(cfg.Raft.Peers) > 1}
	if file, exists := cfg.NewClusterFile(); !exists {
		m.NewClusterFile = file
	}
	return m
}

// ExamineBroker runs the broker checks before a broker in Kubernetes is put behind a node. It skips the machine checks, because it does
// not run on the node's machine. It does not report the given users, because the migration sets their SCRAM passwords again.
func ExamineBroker(ctx context.Context, cfg configs.Config, bc broker.Config, users []string, w io.Writer) (found []Finding, err error) {
	local := newBrokerClients(bc)
	defer func() { err = errors.Join(err, local.close()) }()
	if old := releaseFindings(ctx, local.CheckRelease); old != nil {
		return old, nil
	}
	m := newMigration(cfg, local)
	m.Profile = examineInAdvance(ctx, cfg, bc, local.Admin)
	if err := m.scanAndSave(ctx, bc, local, nil, w); err != nil {
		return nil, err
	}
	otherUsers := &Migration{Broker: userFilter{local.Admin, users}, HasKeyFile: cfg.SCRAM.KeyFile != "", User: cfg.Broker.SASL.Username}
	checks := append(slices.DeleteFunc(migrationChecks(m), func(c Check) bool { return c.Name == "SCRAM users" }),
		Check{"other SCRAM users", otherUsers.checkUsers},
		Check{"broker's settings", func(ctx context.Context) []Finding {
			return settingFindings(ctx, local.Admin, int64(cfg.Raft.MaxEntryBytes))
		}},
		ignoredConfigsCheck(ignoredCheckName, local.Admin),
		deadLettersCheck(local.Admin),
		expiredRecordsCheck(local.Admin, m.Topics),
		profileCheck(m.Profile))
	if cfg.Broker.AuthorizerHasACLs {
		checks = append(checks, hostACLCheck(local.Admin, cfg.Broker, true))
	}
	return runChecks(ctx, checks), nil
}

// userFilter is a broker whose Users method leaves out the named users.
type userFilter struct {
	*broker.Admin
	names []string
}

func (b userFilter) Users(ctx context.Context) ([]kafkawire.User, error) {
	users, err := b.Admin.Users(ctx)
	return slices.DeleteFunc(users, func(u kafkawire.User) bool { return slices.Contains(b.names, u.Name) }), err
}
