package node

import (
	"cmp"
	"crypto/tls"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/statesize"
	"lockstep/internal/groups/sharepartition"
	"lockstep/internal/node/parts"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/requests"
	"lockstep/internal/security/tlsfiles"
	"lockstep/internal/sys/finding"
	"lockstep/internal/transactions"
	"lockstep/proxy"
	"lockstep/proxy/server"
)

func raftConfig(cfg configs.Config, version string, certs certificates, log hclog.Logger) (raftnode.Config, error) {
	peers := make(map[int32]string, len(cfg.Raft.Peers))
	for _, p := range cfg.Raft.Peers {
		peers[p.ID] = p.Address
	}
	advertised := make(map[string]string)
	for _, l := range cfg.AdvertisedListeners {
		if !cfg.Node.Witness {
			advertised[l.Name] = l.Address()
		}
	}
	var secure func() *tls.Config
	if t := cfg.Raft.TLS; t.Enabled() {
		files, err := certs.load("raft.tls", configs.SSL{TLS: t, ClientAuth: tlsfiles.ClientAuthRequired})
		if err != nil {
			return raftnode.Config{}, err
		}
		secure = files.Current
	}
	return raftnode.Config{
		ClusterID: cfg.Cluster.ID, NodeID: cfg.Node.ID, DataDir: cfg.DataDir, Version: version,
		Listen: cfg.Raft.Listen, Peers: peers, TLS: secure, Join: cfg.Raft.Join, Bootstrap: bootstrap(cfg),
		Groups: uint32(cfg.Raft.Groups), LogStore: cfg.Raft.LogStore,
		Appends:            raftnode.AppendLimits{Entries: cfg.Raft.MaxAppendEntries, FillBytes: cfg.FillAppendBytes(), PadAbove: cfg.PadAboveBytes()},
		EntryBytes:         int(min(cfg.Raft.BatchBytes, cfg.Raft.MaxEntryBytes)),
		MaxInFlightEntries: cfg.Raft.MaxInflightEntries, SegmentBytes: int(cfg.Raft.Log.SegmentBytes),
		Timing: raftnode.Timing{
			HeartbeatTimeout: cfg.Raft.HeartbeatTimeout, ElectionTimeout: cfg.Raft.ElectionTimeout,
			LeaseTimeout: cfg.Raft.LeaderLeaseTimeout, CommitTimeout: cfg.Raft.CommitTimeout,
			StoreTimeout: cfg.Raft.Log.StoreTimeout, BrokerWait: cfg.Broker.WaitAtStart,
		},
		// Zero would mean the default, so "retain nothing" is one byte.
		Retention: raftnode.Retention{SnapshotBytes: int64(cfg.Raft.Log.SnapshotBytes), LogMaxAge: cfg.Raft.Log.LogMaxAge,
			LogRetainBytes: max(1, int64(cfg.Raft.Log.LogRetainBytes)), LogLimitBytes: int64(cfg.Raft.Log.LogLimitBytes),
			RewriteRoom: rewriteRoom(cfg.Disk)},
		Self:   fsm.CatalogNode{Rack: cfg.Node.Rack, Listeners: advertised, Admin: AdminAddress(cfg), Raft: peers[cfg.Node.ID], Witness: cfg.Node.Witness},
		Logger: log,
	}, nil
}

// AdminAddress returns the address at which peers reach the admin port. A wildcard host in admin.listen is replaced by the host
// of raft.advertise. With TLS the address begins with https://.
func AdminAddress(cfg configs.Config) string {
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

func proxyConfig(cfg configs.Config, log hclog.Logger, v parts.Knowledge, b *localBroker) server.Config {
	out := server.Config{
		Upstream:            cmp.Or(cfg.Broker.ClientServer, cfg.Broker.BootstrapServer),
		UpstreamLogin:       cfg.Broker.ClientsMustLogIn(),
		BrokerAuthenticates: cfg.Broker.MayRefuseClients(),
		BrokerDefects:       b.readDefects,
		BrokerVersions:      func() []kmsg.ApiVersionsResponseApiKey { return offeredByAll(v.BrokerAPIs()) },
		SearchByTime:        searchByTime(v.Publisher, b),
		CorrectByTime:       correctByTime(v.Publisher, b),
		LinearizableReads:   cfg.Reads == configs.ReadsLinearizable,
		Limits: server.Limits{
			MaxFrameBytes:           int(cfg.Limits.MaxFrameBytes),
			MaxInflightBytesPerConn: int64(cfg.Limits.MaxInflightBytesPerConnection),
			MaxInflightBytes:        int64(cfg.Limits.MaxInflightBytes),
			FetchSessionBytes:       cfg.FetchSessionBytes(),
			MaxConnections:          cfg.Limits.MaxConnections,
			IdleTimeout:             cfg.Limits.IdleTimeout,
			PartialRequestTimeout:   cfg.Limits.PartialRequestTimeout,
		},
		Topics: server.Topics{AutoCreate: cfg.Topics.AutoCreateTopicsEnable, NumPartitions: int32(cfg.Topics.NumPartitions),
			MaxMessageBytes: int(cfg.Topics.MaxMessageBytes)},
		Logger: log.Named("kafka"),
	}
	for _, l := range cfg.Listeners {
		out.Listeners = append(out.Listeners, server.Listener{Name: l.Name, Addr: l.Address(), Advertised: advertisedAs(cfg, l.Name),
			Upstream: cfg.Broker.ServerFor(l.Name)})
	}
	return out
}

// advertisedAs returns the endpoint that clients are told for a listener, or the zero value if there is none.
func advertisedAs(cfg configs.Config, listener string) proxy.Endpoint {
	for _, l := range cfg.AdvertisedListeners {
		if l.Name == listener {
			return proxy.Endpoint{Host: l.Host, Port: int32(l.Port)}
		}
	}
	return proxy.Endpoint{}
}

func controllerConfig(cfg configs.Config, broker func() announce.BrokerReport, log hclog.Logger) controller.Config {
	return controller.Config{Self: cfg.Node.ID, AutoRebuild: cfg.Recovery.Rebuild == configs.RebuildAuto, AutoReplace: cfg.Recovery.Replace == configs.ReplaceAuto,
		ReplicationFactor: cfg.Replication.Factor, ReapAfter: cfg.Raft.ReapAfter, ExcuseAtLimit: cfg.Raft.Log.ExcuseAtLimit, Broker: broker,
		UnreachableAfter: cfg.Broker.UnreachableAfter, RebalanceDelay: cfg.Raft.LeaderRebalanceDelay, Logger: log}
}

// announce adds the reports that only a node with a broker has.
func (n *Node) announce(a *announce.Announcement) {
	n.safe.announce(a)
	n.announceAllowed(a)
	a.Segments = n.segmentsReport()
	a.Ports = ports(&n.cfg)
	a.Traffic.Served, a.Traffic.Awaited = n.proxy.Traffic()
	a.Exchange = new(n.departures.exchange.Running())
	if n.ports.floating != nil {
		a.Floating = n.ports.floating.Report()
	}
}

// ports lets status tell an advertised address that leads to another node, or to a broker.
func ports(cfg *configs.Config) announce.Ports {
	b := &cfg.Broker
	p := announce.Ports{Listeners: make(map[string]string), Broker: []string{b.BootstrapServer, b.ClientServer, b.ClientCertificates.Server}}
	for _, l := range cfg.Listeners {
		p.Listeners[l.Name] = l.Address()
	}
	for _, l := range b.Listeners {
		p.Broker = append(p.Broker, l.Address())
	}

	p.Broker = slices.DeleteFunc(p.Broker, func(addr string) bool { return addr == "" })
	return p
}

func (n *Node) partsConfig() parts.Config {
	cfg := n.cfg
	self := n.cfg.Node.ID
	groups := uint32(n.cfg.Raft.Groups)
	control := controllerConfig(cfg, n.broker.Report, n.log)
	control.BrokerTopics = n.broker.countTopics
	return parts.Config{
		StateLimits: statesize.Limits{Memory: cfg.StateBytes()},
		Views:       viewsConfig(cfg),
		Monitor: monitor.Config{Self: self, Version: n.program.version, Settings: cfg.Shared(),
			Broker: n.broker.Report, BrokerChanged: n.broker.health.Changed, Recovery: n.recovery, Reports: n.announce,
			Findings: []func() []finding.Finding{n.access.Findings, n.certs.Findings, n.retentionFindings, n.topicFindings, n.batchFindings(), n.savedFindings,
				n.replicas.segments.Findings, n.broker.network.Findings, n.floatingFindings, n.stage.Findings, n.departures.standalone.Findings,
				n.departures.decisions.Findings, n.broker.auth.protections.Findings, n.ports.issued.Findings, n.program.output.findings},
			OffsetsRetention: func() time.Duration { return offsetsRetention(cfg.Groups, n.topics) },
			Logger:           n.log},
		Requests: requests.Config{Self: self, Groups: groups, Acknowledged: n.throttle.Acknowledged, MaxBatchBytes: int(cfg.Raft.MaxEntryBytes),
			AcknowledgeAtCommit: cfg.Acknowledge == configs.AcknowledgeCommit,
			AccessEverywhere:    n.access.AppliedEverywhere,
			LargestBatch:        n.largestBatch,
			GroupSettings:       n.coordinatorSettings,
			AccessApplied:       n.access.Applied(), EncryptUsers: n.access.Encrypt, Logger: n.log},
		Controller:      control,
		SharePartitions: sharepartition.Config{Broker: n.broker.shares, Applier: n.replicasForShares(), ReadAheadBytes: cfg.ReadAheadBytes(), Linearizable: cfg.Reads == configs.ReadsLinearizable},
		Transactions: transactions.Config{Self: self, MaxIDs: cfg.Transactions.MaxIDs, MaxCommandBytes: int(cfg.Raft.MaxEntryBytes),
			BrokerSettings: func() map[string]string { return n.topics.State().Merged }, StoreCommits: n.departures.decisions.StoreCommits, Logger: n.log},
		Adopter: adopt.Config{Self: self, Groups: groups, AutoAdopt: cfg.Topics.Adopt != configs.AdoptAsk,
			Broker: n.broker.Report, Flush: n.departures.standalone.Flush, HandBackRetention: n.handBackRetention,
			AwaitMarkers: n.awaitMarkers, RestoreVerification: n.broker.RestoreVerification, Logger: n.log},
	}
}

// rewriteRoom implements raftnode.Retention.RewriteRoom. Unlike other writers, a node that restores its deleted files may borrow half
// of the reserve until its restart. Files are often deleted because the disks have reached the reserve, and the node's descriptors
// may then be the only copy of acknowledged records.
func rewriteRoom(disk configs.Disk) func(dir string) int64 {
	return func(dir string) int64 {
		d, err := diskspace.Stat(dir)
		if err != nil {
			return diskspace.NoLimit
		}
		return d.Free - disk.DataDirReserveOf(d.Total)/2
	}
}

func viewsConfig(cfg configs.Config) clientview.Config {
	return clientview.Config{ClusterID: cfg.Cluster.ID, Lease: cfg.Raft.LeaderLeaseTimeout, UnreachableAfter: cfg.Broker.UnreachableAfter}
}
