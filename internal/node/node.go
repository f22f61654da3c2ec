package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/adopt/decisions"
	"lockstep/internal/adopt/exchange"
	"lockstep/internal/adopt/protections"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/floating"
	"lockstep/internal/groups/sharepartition"
	"lockstep/internal/node/firstwrite"
	"lockstep/internal/node/parts"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/stale"
	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/retention"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/requests"
	"lockstep/internal/security/aclsync"
	"lockstep/internal/security/allowlist"
	"lockstep/internal/security/authgate"
	"lockstep/internal/segment/staging"
	"lockstep/proxy/server"
)

// StopTimeout bounds Drain in a graceful stop.
const StopTimeout = 15 * time.Second

// Node is a node with a broker. It owns all components, and wires them together.
type Node struct {
	core
	broker   *localBroker
	applier  *apply.Applier
	replicas replicas
	access   *aclsync.Enforcer
	proxy    *server.Server
	ports    clientPorts

	retention  *retention.Enforcer
	safe       *safeguards
	throttle   *throttle.Throttle
	departures departures
}

// departures has the parts that separate the broker from its node: to replace it, or to let it go on alone.
type departures struct {
	exchange   *exchange.Exchange
	standalone *standalone.Keeper
	decisions  *decisions.Writer
}

// clientPorts says who may reach the listeners, when, and at which addresses.
type clientPorts struct {
	allowed  *allowlist.List
	gate     *authgate.Gate
	floating *floating.Keeper // nil without floating.addresses
	writes   *firstwrite.Guard
	issued   issuedCertificates
	serving  chan error // what ended the listeners; nil before Open
}

// newNode creates the parts of a node.
func newNode(c core) (Process, error) {
	cfg := c.cfg
	log := c.log
	n := &Node{core: c}
	n.ports.writes = firstwrite.NewGuard(cfg.DataDir)
	n.throttle = throttle.New()
	brokerTLS, brokerSASL, err := BrokerSecurity(cfg.Broker)
	if err != nil {
		return nil, err
	}
	n.certs.watchBroker(cfg.Broker.SSL)
	n.certs.watchPresented("broker.bootstrap_server", brokerTLS)
	toBroker := newBrokerNetwork(n.program.network, cfg, log.Named("broker"))
	n.broker = newLocalBroker(broker.Config{BootstrapServer: cfg.Broker.BootstrapServer, TLS: brokerTLS, SASL: brokerSASL,
		Network: toBroker, RequestTimeout: cfg.Broker.RequestTimeout, Logger: log.Named("broker")})
	n.broker.network = toBroker
	n.broker.transactions.enabled = cfg.Transactions.Enabled
	n.broker.auth.knowsPrincipals = clientsHavePrincipals(cfg)
	n.broker.auth.protections = protections.NewWatch(cfg, c.program.configFile, n.broker.Admin, log.Named("access"))
	if err := n.initRaft(brokerCheck{n.broker, cfg, func(tp fsm.TP) bool { return n.replicas.rebuilder.Diverged(tp) }}); err != nil {
		return nil, err
	}

	n.replicas.segments, err = staging.Open(context.Background(), staging.Config{Enabled: cfg.Recovery.WriteSegments, DataDir: cfg.DataDir,
		LogDirs: cfg.Broker.LogDirs, Broker: n.broker, Health: n.broker.health, RefusedCodecs: n.broker.cfg.RefusedCodecs, Logger: log.Named("segments")})
	if err != nil {
		return nil, err
	}
	if err := n.build(); err != nil {
		return nil, errors.Join(err, n.replicas.segments.Close())
	}
	n.setOrder()
	return n, nil
}

// build creates the components that need the broker's clients and Raft.
func (n *Node) build() (err error) {
	cfg := n.cfg
	log := n.log
	n.departures.decisions = decisions.NewWriter(decidingNode{keptNode{n}}, n.broker.cfg, log.Named("broker"))
	n.raft.Catalog().OnDecisions(n.departures.decisions.NoteCommits)
	if err := n.buildReplicas(); err != nil {
		return err
	}
	n.topics = newTopicDefaults(cfg, n.broker, n.raft, log)
	if n.access, err = n.newAccess(); err != nil {
		return err
	}
	n.departures.standalone = standalone.NewKeeper(keptNode{n}, n.broker.cfg, log.Named("broker"))
	n.departures.standalone.BeforeOffsets = n.departures.decisions.Store
	ofParts := n.partsConfig()
	ofParts.SharePartitions.DeadLetters = deadLetterCluster{n}
	ofParts.Replicas = n.replicas.rebuilder
	n.connectParts(ofParts)
	n.ports.gate = n.newGate()
	n.retention = n.newRetention()
	if n.safe, err = n.newSafeguards(); err != nil {
		return err
	}
	if n.proxy, err = n.newProxy(); err != nil {
		return err
	}
	n.parts.LastHour.Measure(n.proxy)
	n.admin, err = n.newAdmin()
	return err
}

func (n *Node) newProxy() (*server.Server, error) {
	cfg := proxyConfig(n.cfg, n.log, n.parts.Knowledge(), n.broker)
	cfg.BrokerAuthorizes = n.ports.gate.Authorizes
	cfg.HostRules = n.ports.gate.HostRules
	cfg.Admission.Refusals = []server.Refusal{n.ports.gate.Refuses, n.broker.auth.protections.Refuses}
	cfg.Admission.ACLsChanged = n.access.ACLsChanged
	cfg.Admission.Closed = n.stage.RefusesClients
	cfg.Admission.BeforeChange = n.ports.writes.BeforeChange
	cfg.Admission.LocalBroker = n.broker.forListings(n.cfg.Broker.AuthorizerHasACLs)
	cfg.Quotas = n.access.Quotas
	cfg.Admission.OutdatedUsers = n.access.OutdatedUsers
	cfg.Transactions = n.parts.Transactions
	cfg.Admission.AwaitOpening = n.parts.Adopter.AwaitTakeOver
	cfg.Brokers = brokerSettings{n.topics, n.replicas.topics, fixedSettings(n.cfg), n.broker.auth.protections}
	var err error
	if cfg.UpstreamTLS, err = UpstreamTLS(n.cfg.Broker, cfg.Upstream); err != nil {
		return nil, err
	}
	if n.cfg.Broker.ClientServer != "" {
		n.certs.watchPresented("broker.client_server", cfg.UpstreamTLS)
	}
	if cfg.Certified, err = n.certs.certified(n.cfg.Broker); err != nil {
		return nil, err
	}
	n.ports.issued.certified = cfg.Certified
	if err := n.certs.secureListeners(n.cfg, cfg.Listeners); err != nil {
		return nil, err
	}
	for i := range cfg.Listeners {
		cfg.Listeners[i].UseNetwork(n.broker.network)
	}
	n.floatListeners(&cfg)
	n.limitClients(&cfg)
	fitConnections(&cfg.Limits, n.cfg, openFiles(), cfg.Logger)
	forClients := struct {
		parts.Knowledge
		*requests.Requests
		*sharepartition.Manager
		*requests.Tails
	}{n.parts.Knowledge(), n.parts.Requests, n.parts.SharePartitions, n.newTails()}
	s, err := server.New(cfg, forClients, n.parts.Requests)
	if err != nil {
		return nil, fmt.Errorf("kafka listeners: %w", err)
	}
	return s, nil
}

func (n *Node) newAdmin() (*adminPort, error) {
	cfg, err := n.adminConfig()
	if err != nil {
		return nil, err
	}
	cfg.Protected = n.isProtected
	cfg.Replicas.Gaps = n.applier.Replicas().Gaps
	cfg.Replicas.CompareKeys = n.replicas.rebuilder.CompareKeys
	cfg.Replicas.KeepsDeletedRecords = n.broker.keepsDeletedRecords
	cfg.Replicas.Transactions = n.applier.Replicas().Transactions
	n.departures.exchange = n.newExchange()
	cfg.Saved = n.safe.saved
	cfg.Migration = admin.Migration{Exchange: n.departures.exchange, Leaver: &leaver{stage: n.stage, node: n}, BeforeChange: n.ports.writes.BeforeChange}
	cfg.Migration.Readopter = n.newReadopter()
	cfg.Differences = func() []topicdefaults.Difference { return n.topics.State().Differences() }
	cfg.Metrics = append(append(cfg.Metrics, n.parts.Requests.Metrics()...), n.parts.Divergence, n.proxy, n.parts.Transactions, n.parts.SharePartitions, n.parts.StateSize,
		n.broker.network.Metric())
	cfg.Backups = n.safe
	if n.safe.uploader != nil {
		cfg.Metrics = append(cfg.Metrics, n.safe.uploader)
	}
	return newAdminPort(cfg, n.parts, n.inventoryConfig(), n.broker), nil
}

// adminConfig returns the settings of the admin port that need no broker.
func (c *core) adminConfig() (admin.Config, error) {
	cfg := c.cfg.Admin
	token, err := adminToken(cfg)
	if err != nil {
		return admin.Config{}, err
	}
	if cfg.ReadableToken() {
		c.log.Warn("the admin token is sent in cleartext: anyone on the network can read it and change the cluster", "admin", cfg.Listen,
			"next", "set admin.tls, or bind admin.listen to loopback")
	}
	secure, err := c.certs.adminTLS(cfg.TLS)
	if err != nil {
		return admin.Config{}, err
	}
	ofRaft, err := raftMetrics()
	if err != nil {
		return admin.Config{}, err
	}
	metrics := []prometheus.Collector{c.raft.Metrics(), c.raft.Lookups().Metric(), ofRaft, c.certs}
	if c.program.output.Queue != nil {
		metrics = append(metrics, c.program.output.Queue)
	}
	return admin.Config{Listen: cfg.Listen, Network: c.program.network, Token: token, TLS: secure, Certificates: cfg.TLS.CAFile != "", Insecure: cfg.Insecure,
		MaxConnections: c.cfg.ShareFiles(openFiles()).Admin, Self: c.cfg.Node.ID, Version: c.program.version, Logger: c.log.Named("admin"),
		Log: c.program.output.Recent, Metrics: metrics, Protected: c.isProtected}, nil
}

// brokerCheck implements raftnode.LocalBroker.
type brokerCheck struct {
	*localBroker
	cfg      configs.Config
	diverged func(fsm.TP) bool
}

// Ahead implements raftnode.LocalBroker. It detects stale Raft state: the broker has data that the state does not know.
func (c brokerCheck) Ahead(ctx context.Context, groups []*fsm.Group, copied bool) (string, error) {
	for _, g := range groups { // a diverged replica is known to have records that the log lacks
		maps.DeleteFunc(g.Partitions, func(tp fsm.TP, _ *fsm.Partition) bool { return c.diverged(tp) })
	}
	ahead, err := stale.Ahead(ctx, c.localBroker, groups)
	if ahead != "" || err != nil || !copied {
		return ahead, err
	}
	return stale.Newer(ctx, c.localBroker, groups)
}

// recovery reports the size of this node's Raft logs and the progress of its copies.
func (n *Node) recovery() announce.RecoveryReport {
	return announce.Report(n.applier.Metrics(), n.replicas.fetcher.Progress(), n.replicas.rebuilder.Scrub(), logReport(n.raft), n.throttle.Report())
}

func logReport(raft *raftnode.Node) (l announce.LogReport) {
	for _, g := range raft.Groups() {
		s := g.LogStatus()
		l.Bytes += s.LogBytes
		l.Retained += s.RetainedBytes
		l.Limit += s.LimitBytes
		l.Disk += s.DiskBytes
		if s.Throttled {
			l.Throttled = append(l.Throttled, g.ID)
		}
	}
	return l
}

// setOrder lists the components in the order in which they start, from the broker connections to the client listeners. They stop
// in the reverse order.
func (n *Node) setOrder() {
	s := &n.stack
	s.OnOpen(n.checkStateFile)
	s.Add(n.broker.network)
	s.OnOpen(n.openBroker)
	s.OnClose(n.broker.Close)
	s.OnClose(n.raft.Close) // Raft starts after the applier, but also stops after it, because the applier reads the Raft logs
	s.OnClose(n.replicas.segments.Close)
	s.OnOpen(n.openReplicas)
	s.OnClose(n.closeReplicas)
	s.Go(n.access.Run)
	s.OnClose(n.departures.decisions.Close)
	s.OnClose(n.departures.standalone.Close)

	n.certs.addTo(s, n.cfg)
	s.Add(n.parts)
	s.Go(n.retention.Run)
	n.safe.addTo(s)
	n.admin.addTo(s)
	s.Add(n.topics)
	s.Go(n.passLost, func(ctx context.Context) { passTopicDefaults(ctx, n.topics, n.replicas.topics) })
	n.replicas.passingLeaders = s.Go(n.passLeaders)

	s.OnOpen(n.raft.Open)
	s.Go(
		n.ports.allowed.Run,
		n.ports.gate.Run,
		func(ctx context.Context) { n.ports.issued.Run(ctx, n.broker.health, n.broker.network) },
		n.runThrottle,
		n.departures.exchange.Run,
		n.departures.standalone.Run,
		n.departures.decisions.Run,
		n.safe.saved.countWaiting,
		func(ctx context.Context) { n.safe.saved.KeepPruning(ctx, n.replicas.rebuilder.TopicToSearch) },
	)

	s.OnOpen(n.proxy.Listen)
	if n.ports.floating != nil { // not before the ports are open
		s.Go(n.ports.floating.Run)
	}
	s.OnOpen(n.startServing)
	s.OnClose(n.stopServing)
}

// checkStateFile fails if a member has lost the applier's state file. A member has opened the applier before, so the file must exist.
func (n *Node) checkStateFile() error {
	if !n.raft.Member() {
		return nil
	}
	return store.CheckExists(filepath.Join(n.cfg.DataDir, store.FileName))
}

func (n *Node) openBroker() error {
	if err := n.broker.Open(); err != nil {
		return fmt.Errorf("watch the broker: %w", err)
	}
	return nil
}

// passLeaders runs passLeader for every Raft group.
func (n *Node) passLeaders(ctx context.Context) {
	var wg sync.WaitGroup
	for _, g := range n.raft.Groups() {
		wg.Go(func() {
			passLeader(ctx, n.cfg.Node.ID, &g.Leader, func(follows, leads bool) {
				n.applier.AllowLinger(g.ID, follows)
				n.applier.AllowPromises(g.ID, leads)
			})
		})
	}
	wg.Wait()
}

func (n *Node) startServing() error {
	n.log.Info("serving", "node", n.cfg.Node.ID, "version", n.program.version, "kafka", fmt.Sprint(n.proxy.Addrs()),
		"broker", n.cfg.Broker.BootstrapServer, "raft", n.cfg.Raft.Listen, "admin", n.cfg.Admin.Listen)
	n.ports.serving = make(chan error, 1)
	go func() { n.ports.serving <- n.proxy.Serve() }()
	return nil
}

func (n *Node) stopServing() error {
	closeErr := n.proxy.Close()
	if n.ports.serving == nil {
		return closeErr
	}
	if err := <-n.ports.serving; !errors.Is(err, server.ErrServerClosed) {
		return errors.Join(closeErr, err)
	}
	return closeErr
}

// Drain hands over leadership and waits for clients' requests.
func (n *Node) Drain(ctx context.Context) {
	n.replicas.passingLeaders.Cancel()
	n.parts.Controller.TransferAllLeadership(ctx)
	if len(n.brokerNodes()) > 1 {
		n.proxy.RedirectMembers(ctx)
	}
	if err := n.proxy.Shutdown(ctx); err != nil {
		n.log.Warn("some clients were disconnected", "error", err)
	}
	if !n.applier.FlushPromised(ctx) {
		n.log.Warn("the broker is missing acknowledged records, which the Raft logs keep", "next", "start this node again before you use its broker without it")
	}
	n.departures.standalone.CatchUp(ctx)
}

// Addrs returns where the open node listens for clients.
func (n *Node) Addrs() []net.Addr { return n.proxy.Addrs() }

// Failed returns the channels that are closed if Raft or the applier cannot continue.
func (n *Node) Failed() (raft, applier <-chan struct{}) {
	return n.raft.Failed(), n.applier.Context().Done()
}

// Err returns why the node cannot continue, or nil.
func (n *Node) Err() error { return cmp.Or(n.raft.Err(), n.applier.Err()) }
