package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/access"
	"lockstep/internal/adopt"
	"lockstep/internal/apply"
	"lockstep/internal/broker"
	"lockstep/internal/cluster"
	"lockstep/internal/controller"
	"lockstep/internal/ops/admin"
	"lockstep/internal/raftnode"
	"lockstep/internal/repair"
	"lockstep/internal/tlsfiles"
	"lockstep/internal/topicdefaults"
	"lockstep/internal/view"
	"lockstep/proxy/server"
	"lockstep/transport"
)

// app is one node with all its parts. Only this file sees all of them.
type app struct {
	cfg     configs.Config
	log     hclog.Logger
	broker  *localBroker
	node    *raftnode.Node
	applier *apply.Applier
	access  *access.Enforcer
	topics  *topicdefaults.Defaults
	proxy   *server.Server
	admin   *admin.Server
	certs   certificates

	view       *view.Monitor          // knows the other nodes
	requests   *cluster.Requests      // carries out what clients ask for
	controller *controller.Controller // brings the cluster to what the catalog says
	adopter    *adopt.Adopter         // takes over topics from before Lockstep

	serving     chan error         // what ended the Kafka listeners; nil before open
	stopPassing context.CancelFunc // ends passTopicDefaults
	passing     sync.WaitGroup
}

// newNode creates the parts of a node. recent holds the newest lines of log.
func newNode(cfg configs.Config, log hclog.Logger, recent *recentLog) (*app, error) {
	n := &app{cfg: cfg, log: log, certs: newCertificates(log.Named("tls")), stopPassing: func() {}}
	brokerTLS, brokerSASL, err := brokerSecurity(cfg.Broker)
	if err != nil {
		return nil, err
	}
	n.certs.watchBroker(cfg.Broker.SSL)
	n.certs.watchShown("broker.bootstrap_server", brokerTLS)
	n.broker = newLocalBroker(broker.Config{BootstrapServer: cfg.Broker.BootstrapServer, TLS: brokerTLS, SASL: brokerSASL,
		RequestTimeout: cfg.Broker.RequestTimeout, Logger: log.Named("broker")})
	nodeCfg, err := nodeConfig(cfg, n.certs, log)
	if err != nil {
		return nil, err
	}
	nodeCfg.Witness = witness{n.broker}
	n.node = raftnode.New(nodeCfg)
	if err := n.node.Init(); err != nil {
		return nil, err
	}
	n.applier = apply.New(apply.Config{Self: cfg.Node.ID, Broker: n.broker, DataDir: cfg.DataDir,
		GroupBytes: cfg.ApplierBytes(),
		LogDirs:    cfg.Broker.LogDirs, TrustAfter: cfg.Broker.TrustAfter, TopicDefaults: true,
		// The cluster needs the applier, so it exists later. It is only asked once both
		// are open.
		OthersDurable: func(group uint32, index uint64) bool { return n.view.OthersDurable(group, index) },
		Logger:        log})
	n.topics = newTopicDefaults(cfg.Node.ID, n.broker, n.node, log)
	if n.access, err = n.newAccess(); err != nil {
		return nil, err
	}
	n.newClusterParts(nodeCfg.Groups)
	n.applier.CopyFrom(repair.CopyConfig{Peers: n.view, Broker: n.broker, Method: transport.MethodCopyBatches,
		BytesPerSecond: int64(cfg.Recovery.CopyBytesPerSecond), HolesKnown: n.view.KnowsHoles})
	n.applier.ScrubWith(repair.ScrubConfig{Broker: n.broker, Interval: cfg.Recovery.ScrubInterval,
		BytesPerSecond: int64(cfg.Recovery.ScrubBytesPerSecond)})
	n.node.Handle(transport.MethodCopyBatches, func(ctx context.Context, _ transport.Hello, payload []byte) ([]byte, error) {
		return n.applier.HandleCopy(ctx, payload)
	})
	if n.proxy, err = n.newProxy(); err != nil {
		return nil, err
	}
	if n.admin, err = n.newAdmin(recent); err != nil {
		return nil, err
	}
	return n, nil
}

func (n *app) newProxy() (*server.Server, error) {
	cfg := proxyConfig(n.cfg, n.log, n.view, n.broker)
	cfg.BrokerAuthorizes, cfg.HostRules, cfg.Quotas = n.brokerAuthorizes, n.access.HostRules, n.access.Quotas
	cfg.Brokers = brokerSettings{n.topics, n.applier}
	var err error
	if cfg.UpstreamTLS, err = upstreamTLS(n.cfg.Broker, cfg.Upstream); err != nil {
		return nil, err
	}
	if n.cfg.Broker.ClientServer != "" {
		n.certs.watchShown("broker.client_server", cfg.UpstreamTLS)
	}
	if cfg.Certified, err = n.certs.certified(n.cfg.Broker); err != nil {
		return nil, err
	}
	if err := n.certs.secureListeners(n.cfg, cfg.Listeners); err != nil {
		return nil, err
	}
	forClients := struct {
		*view.Monitor
		*cluster.Requests
	}{n.view, n.requests}
	s, err := server.New(cfg, forClients, n.requests)
	if err != nil {
		return nil, fmt.Errorf("kafka listeners: %w", err)
	}
	return s, nil
}

func (n *app) newAdmin(recent *recentLog) (*admin.Server, error) {
	cfg := n.cfg.Admin
	token, err := adminToken(cfg)
	if err != nil {
		return nil, err
	}
	if cfg.ReadableToken() {
		n.log.Warn("the admin token is sent in cleartext: anyone on the network can read it and change the cluster", "admin", cfg.Listen,
			"next", "set admin.tls, or bind admin.listen to loopback")
	}
	secure, err := n.certs.adminTLS(cfg.TLS)
	if err != nil {
		return nil, err
	}
	ofRaft, err := raftMetrics()
	if err != nil {
		return nil, err
	}
	return admin.New(admin.Config{Listen: cfg.Listen, Token: token, TLS: secure, Certificates: cfg.TLS.CAFile != "", Insecure: cfg.Insecure,
		Self: n.cfg.Node.ID, Version: version, Logger: n.log.Named("admin"), Log: recent.lines,
		Compacted:   n.applier.Compacted,
		Differences: func() []topicdefaults.Difference { return topicdefaults.Differences(n.topics.State().Nodes) },
		Metrics:     append(n.requests.Metrics(), n.proxy, n.node.Metrics(), ofRaft, n.certs)},
		&admin.Cluster{Monitor: n.view, Controller: n.controller, Adopter: n.adopter}, n.node, n.broker), nil
}

// witness implements raftnode.Witness with the local broker.
type witness struct{ *localBroker }

// Ahead implements raftnode.Witness.
func (w witness) Ahead(ctx context.Context, groups []*fsm.Group, copied bool) (string, error) {
	ahead, err := apply.Ahead(ctx, w.localBroker, groups)
	if ahead != "" || err != nil || !copied {
		return ahead, err
	}
	return apply.Newer(ctx, w.localBroker, groups)
}

// recovery reports the size of this node's Raft logs and the progress of its copies.
func (n *app) recovery() view.RecoveryReport {
	var l view.LogReport
	for _, g := range n.node.Groups() {
		s := g.LogStatus()
		l.Bytes, l.Held, l.Limit, l.Disk = l.Bytes+s.LogBytes, l.Held+s.HeldBytes, l.Limit+s.LimitBytes, l.Disk+s.DiskBytes
		if s.Throttled {
			l.Throttled = append(l.Throttled, g.ID)
		}
	}
	return view.Report(n.applier, l)
}

func nodeConfig(cfg configs.Config, certs certificates, log hclog.Logger) (raftnode.Config, error) {
	peers := make(map[int32]string, len(cfg.Raft.Peers))
	for _, p := range cfg.Raft.Peers {
		peers[p.ID] = p.Address
	}
	advertised := make(map[string]string)
	for _, l := range cfg.AdvertisedListeners {
		advertised[l.Name] = l.Address()
	}
	var secure *tlsfiles.Server
	if t := cfg.Raft.TLS; t.Enabled() {
		var err error
		secure, err = certs.load("raft.tls", t, tlsfiles.ClientAuthRequired)
		if err != nil {
			return raftnode.Config{}, err
		}
	}
	return raftnode.Config{
		ClusterID: cfg.Cluster.ID, NodeID: cfg.Node.ID, DataDir: cfg.DataDir, Version: version,
		Listen: cfg.Raft.Listen, Peers: peers, TLS: secure, Join: cfg.Raft.Join,
		Groups: uint32(cfg.Raft.Groups), LogStore: cfg.Raft.LogStore,
		MaxAppendEntries: cfg.Raft.MaxAppendEntries, EntryBytes: int(cfg.Raft.BatchBytes),
		MaxInFlightEntries: cfg.Raft.MaxInflightEntries, SegmentBytes: int(cfg.Raft.SegmentBytes),
		Timing: raftnode.Timing{
			HeartbeatTimeout: cfg.Raft.HeartbeatTimeout, ElectionTimeout: cfg.Raft.ElectionTimeout,
			LeaseTimeout: cfg.Raft.LeaderLeaseTimeout, CommitTimeout: cfg.Raft.CommitTimeout,
			StoreTimeout: cfg.Raft.StoreTimeout,
		},
		// Zero would mean the default, so "retain nothing" is one byte.
		Retention: raftnode.Retention{SnapshotBytes: int64(cfg.Raft.SnapshotBytes),
			LogRetainBytes: max(1, int64(cfg.Raft.LogRetainBytes)), LogLimitBytes: int64(cfg.Raft.LogLimitBytes)},
		Self:   fsm.CatalogNode{Rack: cfg.Node.Rack, Listeners: advertised, Admin: adminAddress(cfg), Raft: peers[cfg.Node.ID]},
		Logger: log,
	}, nil
}

// adminAddress returns where the other nodes reach the admin port. If admin.listen stands
// for all interfaces, the node's own host takes its place. With TLS the address begins
// with https://.
func adminAddress(cfg configs.Config) string {
	if cfg.Admin.TLS.Enabled() {
		return admin.TLSScheme + adminHostPort(cfg)
	}
	return adminHostPort(cfg)
}

func adminHostPort(cfg configs.Config) string {
	host, port, err := net.SplitHostPort(cfg.Admin.Listen)
	if err != nil {
		return cfg.Admin.Listen
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		if own, _, err := net.SplitHostPort(cfg.Raft.Advertise); err == nil {
			return net.JoinHostPort(own, port)
		}
	}
	return cfg.Admin.Listen
}

func proxyConfig(cfg configs.Config, log hclog.Logger, v *view.Monitor, b *localBroker) server.Config {
	out := server.Config{
		Upstream:            cmp.Or(cfg.Broker.ClientServer, cfg.Broker.BootstrapServer),
		UpstreamLogin:       cfg.Broker.ClientsMustLogIn(),
		BrokerAuthenticates: cfg.Broker.MayRefuseClients(),
		BrokerDefects:       b.readDefects,
		BrokerVersions:      func() []kmsg.ApiVersionsResponseApiKey { return offeredByAll(v.BrokerAPIs()) },
		LinearizableReads:   cfg.Reads == configs.ReadsLinearizable,
		Limits: server.Limits{
			MaxFrameBytes:           int(cfg.Limits.MaxFrameBytes),
			MaxInflightBytesPerConn: int64(cfg.Limits.MaxInflightBytesPerConnection),
			MaxInflightBytes:        int64(cfg.Limits.MaxInflightBytes),
			MaxConnections:          cfg.Limits.MaxConnections,
			IdleTimeout:             cfg.Limits.IdleTimeout,
			PartialRequestTimeout:   cfg.Limits.PartialRequestTimeout,
		},
		Topics: server.Topics{AutoCreate: cfg.Topics.AutoCreateTopicsEnable, NumPartitions: int32(cfg.Topics.NumPartitions),
			MaxMessageBytes: int(cfg.Topics.MaxMessageBytes)},
		Logger: log.Named("kafka"),
	}
	for _, l := range cfg.Listeners {
		out.Listeners = append(out.Listeners, server.Listener{Name: l.Name, Addr: l.Address()})
	}
	return out
}

// open starts the parts, the broker's first and the clients' last.
func (n *app) open() error {
	if err := n.broker.Open(); err != nil {
		return fmt.Errorf("watch the broker: %w", err)
	}
	logs := make(map[uint32]apply.Log)
	for _, g := range n.node.Groups() {
		logs[g.ID] = g.Log()
	}
	if err := n.applier.Open(logs); err != nil {
		return err
	}
	n.certs.Open()
	n.access.Open()
	n.topics.Open()
	ctx, cancel := context.WithCancel(context.Background())
	n.stopPassing = cancel
	n.passing.Go(func() { passTopicDefaults(ctx, n.topics, n.applier) })
	n.view.Open(n.controller)
	n.requests.Open()
	n.controller.Open()
	n.adopter.Open()
	if err := n.admin.Open(); err != nil {
		return err
	}
	if err := n.node.Open(); err != nil {
		return err
	}
	if err := n.proxy.Listen(); err != nil {
		return err
	}
	n.log.Info("serving", "node", n.cfg.Node.ID, "version", version, "kafka", fmt.Sprint(n.proxy.Addrs()),
		"broker", n.cfg.Broker.BootstrapServer, "raft", n.cfg.Raft.Listen, "admin", n.cfg.Admin.Listen)
	n.serving = make(chan error, 1)
	go func() { n.serving <- n.proxy.Serve() }()
	return nil
}

// drain hands over leadership and waits for clients' requests.
func (n *app) drain(ctx context.Context) {
	n.controller.HandOver(ctx)
	if len(n.node.Peers()) > 1 {
		n.proxy.RedirectMembers(ctx)
	}
	if err := n.proxy.Shutdown(ctx); err != nil {
		n.log.Warn("some clients were disconnected", "error", err)
	}
}

// close stops the parts in the reverse order. The applier ends before the node, because
// it reads the node's logs.
func (n *app) close() error {
	errs := []error{n.proxy.Close()}
	if n.serving != nil {
		if err := <-n.serving; !errors.Is(err, server.ErrServerClosed) {
			errs = append(errs, err)
		}
	}
	n.stopPassing()
	n.passing.Wait()
	n.topics.Close()
	errs = append(errs, n.admin.Close())
	n.adopter.Close()
	n.controller.Close()
	n.requests.Close()
	n.view.Close()
	n.certs.Close()
	errs = append(errs, n.access.Close(), n.applier.Close(), n.node.Close(), n.broker.Close())
	return errors.Join(errs...)
}
