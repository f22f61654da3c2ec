// Package configs holds the settings of a node: their defaults, the strict reading of a
// YAML file, of the environment and of --set, and checks that refuse settings which cannot
// work.
//
// reference.yaml explains each key. A test compares that file with Config and Default.
//
// This package is not a public API. Only Lockstep uses it, and any release may change it.
package configs

import (
	"cmp"
	"slices"
	"time"
)

// Config holds every setting of one node. The yaml tags form a key's dotted path, which is
// its name everywhere: in the file, after --set, in messages and, with underscores, in the
// environment. See reference.yaml.
type Config struct {
	Node                Node         `yaml:"node"`
	Cluster             Cluster      `yaml:"cluster"`
	DataDir             string       `yaml:"data_dir"`
	Listeners           []Listener   `yaml:"listeners"`
	AdvertisedListeners []Listener   `yaml:"advertised_listeners"`
	ListenerProtocols   []string     `yaml:"listener_security_protocol_map"`
	AllowedClients      []string     `yaml:"allowed_clients"`
	BootstrapName       string       `yaml:"bootstrap_name"`
	Floating            Floating     `yaml:"floating"`
	SSL                 SSL          `yaml:"ssl"`
	SCRAM               SCRAM        `yaml:"scram"`
	Broker              Broker       `yaml:"broker"`
	Raft                Raft         `yaml:"raft"`
	Replication         Replication  `yaml:"replication"`
	Recovery            Recovery     `yaml:"recovery"`
	Limits              Limits       `yaml:"limits"`
	Topics              Topics       `yaml:"topics"`
	Groups              Groups       `yaml:"groups"`
	Transactions        Transactions `yaml:"transactions"`
	Backup              Backup       `yaml:"backup"`
	Disk                Disk         `yaml:"disk"`
	Reads               string       `yaml:"reads"`
	Acknowledge         string       `yaml:"acknowledge"`
	Admin               Admin        `yaml:"admin"`
	Log                 Log          `yaml:"log"`

	writtenDataDir string // the relative data_dir from the file, if anchorDataDir made it absolute
	fillsAppends   bool   // raft.max_append_entries was not set
	padsEntries    bool   // raft.max_entry_bytes was not set
}

type Node struct {
	ID      int32  `yaml:"id"`
	Rack    string `yaml:"rack"`
	Witness bool   `yaml:"witness"`

	finalID int32 // what {id} stands for, while Read runs
}

type Cluster struct {
	ID string `yaml:"id"`
}

// Broker has the address of the broker beside the node, and the timeouts for it.
type Broker struct {
	BootstrapServer  string `yaml:"bootstrap_server"`
	ClientServer     string `yaml:"client_server"`
	SecurityProtocol string `yaml:"security_protocol"`

	ClientSecurityProtocol string `yaml:"client_security_protocol"`

	Listeners []Listener `yaml:"listeners"`

	ClientCertificates ClientCertificates `yaml:"client_certificates"`

	SSL               TLS           `yaml:"ssl"`
	SASL              SASL          `yaml:"sasl"`
	AuthorizerHasACLs bool          `yaml:"authorizer_has_acls"`
	RequestTimeout    time.Duration `yaml:"request_timeout"`
	UnreachableAfter  time.Duration `yaml:"unreachable_after"`
	ForwardClients    string        `yaml:"forward_clients"`
	GivenUp           []string      `yaml:"given_up"`
	LogDirs           []string      `yaml:"log_dirs"`
	TrustAfter        time.Duration `yaml:"trust_after"`
	WaitAtStart       time.Duration `yaml:"wait_at_start"`
}

// Raft has the addresses, the timing and the sizes of the Raft groups.
type Raft struct {
	Listen               string        `yaml:"listen"`
	Advertise            string        `yaml:"advertise"`
	Peers                []Peer        `yaml:"peers"`
	Founders             []int32       `yaml:"founders"`
	Join                 bool          `yaml:"join"`
	BootstrapQuorum      string        `yaml:"bootstrap_quorum"`
	Groups               int           `yaml:"groups"`
	LogStore             string        `yaml:"log_store"`
	HeartbeatTimeout     time.Duration `yaml:"heartbeat_timeout"`
	ElectionTimeout      time.Duration `yaml:"election_timeout"`
	LeaderLeaseTimeout   time.Duration `yaml:"leader_lease_timeout"`
	CommitTimeout        time.Duration `yaml:"commit_timeout"`
	MaxAppendEntries     int           `yaml:"max_append_entries"`
	MaxInflightEntries   int           `yaml:"max_inflight_entries"`
	BatchBytes           Size          `yaml:"batch_bytes"`
	MaxEntryBytes        Size          `yaml:"max_entry_bytes"`
	Log                  RaftLog       `yaml:",inline"`
	LeaderRebalanceDelay time.Duration `yaml:"leader_rebalance_delay"`
	ReapAfter            time.Duration `yaml:"reap_after"`
	Insecure             bool          `yaml:"insecure"`
	TLS                  TLS           `yaml:"tls"`
}

// RaftLog has the sizes of the Raft groups' logs. Its keys are those of Raft.
type RaftLog struct {
	SegmentBytes   Size          `yaml:"segment_bytes"`
	StoreTimeout   time.Duration `yaml:"store_timeout"`
	SnapshotBytes  Size          `yaml:"snapshot_bytes"`
	LogRetainBytes Size          `yaml:"log_retain_bytes"`
	LogLimitBytes  Size          `yaml:"log_limit_bytes"`
	LogMaxAge      time.Duration `yaml:"log_max_age"`
	ExcuseAtLimit  bool          `yaml:"excuse_at_limit"`
}

// Replication says on how many nodes each Raft group is placed.
type Replication struct {
	Factor int `yaml:"factor"`
}

// Recovery configures how a broker's replicas are copied, scrubbed and rebuilt.
type Recovery struct {
	CopyBytesPerSecond  Size          `yaml:"copy_bytes_per_second"`
	SpoolBytes          Size          `yaml:"spool_bytes"`
	WriteSegments       bool          `yaml:"write_segments"`
	ScrubInterval       time.Duration `yaml:"scrub_interval"`
	ScrubBytesPerSecond Size          `yaml:"scrub_bytes_per_second"`
	SaveBytes           Size          `yaml:"save_bytes"`
	Rebuild             string        `yaml:"rebuild"`
	Replace             string        `yaml:"replace"`
}

// TLS names PEM files: this node's certificate and key, and the CA that signs its peers' certificates.
type TLS struct {
	CertFile string `yaml:"cert_file"`
	KeyFile  string `yaml:"key_file"`
	CAFile   string `yaml:"ca_file"`
}

// Enabled reports whether any file is set. Validate refuses an incomplete set.
func (t TLS) Enabled() bool { return t != TLS{} }

// Limits has the limits for clients' requests and connections.
type Limits struct {
	MaxFrameBytes                 Size          `yaml:"max_frame_bytes"`
	MaxInflightBytesPerConnection Size          `yaml:"max_inflight_bytes_per_connection"`
	MaxInflightBytes              Size          `yaml:"max_inflight_bytes"`
	MaxConnections                int           `yaml:"max_connections"`
	IdleTimeout                   time.Duration `yaml:"idle_timeout"`
	PartialRequestTimeout         time.Duration `yaml:"partial_request_timeout"`
	MemoryBudget                  Size          `yaml:"memory_budget"`
}

// Topics has the defaults for new topics.
type Topics struct {
	AutoCreateTopicsEnable bool `yaml:"auto_create_topics_enable"`
	DeleteTopicEnable      bool `yaml:"delete_topic_enable"`
	NumPartitions          int  `yaml:"num_partitions"`
	MaxMessageBytes        Size `yaml:"max_message_bytes"`

	RetentionCheckInterval time.Duration `yaml:"retention_check_interval"`

	Adopt string `yaml:"adopt"`
}

type Groups struct {
	OffsetsRetention time.Duration `yaml:"offsets_retention"`
}

type Transactions struct {
	Enabled bool `yaml:"enabled"`
	MaxIDs  int  `yaml:"max_ids"`
}

// Admin has the address of the node's own HTTP server, and says who may change something
// there.
type Admin struct {
	Listen    string `yaml:"listen"`
	TokenFile string `yaml:"token_file"`
	Insecure  bool   `yaml:"insecure"`
	TLS       TLS    `yaml:"tls"`
}

type Log struct {
	Level  string `yaml:"level"`
	Format string `yaml:"format"`
}

// Values of raft.log_store.
const (
	LogStoreWAL    = "wal"
	LogStoreBoltDB = "boltdb"
)

// Values of reads.
const (
	ReadsLeader       = "leader"
	ReadsLinearizable = "linearizable"
)

// Values of acknowledge.
const (
	AcknowledgeCommit = "commit"
	AcknowledgeBroker = "broker"
)

// Values of topics.adopt.
const (
	AdoptAsk  = "ask"
	AdoptAuto = "auto"
	AdoptAll  = "all"
)

// Values of broker.forward_clients.
const (
	ForwardNone     = "none"
	ForwardLoopback = "loopback"
	ForwardLocal    = "local"
)

// Values of recovery.rebuild.
const (
	RebuildAuto   = "auto"
	RebuildManual = "manual"
)

// Values of recovery.replace.
const (
	ReplaceAuto   = "auto"
	ReplaceManual = "manual"
)

// Values of log.format.
const (
	LogFormatText = "text"
	LogFormatJSON = "json"
)

// Default returns the default settings. They are not a valid configuration: the node's id,
// its peers, its broker and its directory have no defaults.
func Default() Config {
	return Config{
		Broker: Broker{SecurityProtocol: ProtocolPlaintext, ClientSecurityProtocol: ProtocolPlaintext, AuthorizerHasACLs: true,
			RequestTimeout: 30 * time.Second, UnreachableAfter: time.Second, ForwardClients: ForwardNone},
		Raft: Raft{
			Groups:             3,
			BootstrapQuorum:    QuorumAll,
			LogStore:           LogStoreWAL,
			HeartbeatTimeout:   500 * time.Millisecond,
			ElectionTimeout:    500 * time.Millisecond,
			LeaderLeaseTimeout: 400 * time.Millisecond,
			CommitTimeout:      50 * time.Millisecond,
			MaxInflightEntries: 8,
			BatchBytes:         usualBatchBytes,
			Log: RaftLog{
				SegmentBytes:   32 * MiB,
				SnapshotBytes:  64 * MiB,
				LogRetainBytes: 512 * MiB,
				LogMaxAge:      24 * time.Hour,
				LogLimitBytes:  4 * GiB,
			},
			LeaderRebalanceDelay: 10 * time.Second,
		},
		Replication: Replication{Factor: 3},
		Recovery: Recovery{
			ScrubInterval:       time.Hour,
			ScrubBytesPerSecond: 8 * MiB,
			SaveBytes:           64 * MiB,
			Rebuild:             RebuildAuto,
			Replace:             ReplaceManual,
		},
		Limits: Limits{
			MaxConnections:        16384,
			IdleTimeout:           10 * time.Minute,
			PartialRequestTimeout: 30 * time.Second,
			MemoryBudget:          GiB,
		},
		// Kafka's default of message.max.bytes: 1 MiB, and 12 bytes for the header of the
		// old format.
		Topics: Topics{AutoCreateTopicsEnable: true, DeleteTopicEnable: true, MaxMessageBytes: MiB + 12, Adopt: AdoptAsk},
		Reads:  ReadsLeader,

		Acknowledge: AcknowledgeCommit,

		Admin: Admin{Listen: "127.0.0.1:7501"},
		SSL:   SSL{ClientAuth: ClientAuthNone},
		Log:   Log{Level: "info", Format: LogFormatText},

		Floating:     Floating{Socket: "/run/lockstep-floating/socket"},
		Transactions: Transactions{Enabled: true, MaxIDs: 100_000},
		Backup:       Backup{Interval: 10 * time.Second, Keep: 7 * 24 * time.Hour, BytesPerSecond: 32 * MiB},
		Disk:         Disk{Reserve: usualReserve},
	}
}

// Resolve sets the settings that are not set and follow from others: advertised_listeners
// from listeners, raft.advertise and raft.listen from the node's own entry in raft.peers,
// and raft.max_append_entries and the limits of requests from the memory budget. Load calls
// it; only a Config that was created in code needs it.
func (c Config) Resolve() Config {
	if len(c.AdvertisedListeners) == 0 {
		c.AdvertisedListeners = slices.Clone(c.Listeners)
	}
	c.Listeners = c.withProtocols(c.Listeners)
	c.AdvertisedListeners = c.withProtocols(c.AdvertisedListeners)
	own, _ := c.ownPeer()
	c.Raft.Advertise = cmp.Or(c.Raft.Advertise, own.Address)
	c.Raft.Listen = cmp.Or(c.Raft.Listen, c.Raft.Advertise)
	if c.Raft.MaxEntryBytes == 0 {
		c.Raft.MaxEntryBytes = UsualEntryBytes
		c.padsEntries = true
	}
	c.fitLimits()
	if c.Raft.MaxAppendEntries == 0 {
		c.Raft.MaxAppendEntries = c.maxFittingAppendEntries()
		c.fillsAppends = true
	}
	return c
}

// FillAppendBytes returns the memory that the budget has for one AppendEntries. Smaller entries may fill it, whatever their
// number. It returns 0 if raft.max_append_entries was set.
func (c Config) FillAppendBytes() int {
	if !c.fillsAppends {
		return 0
	}
	return c.Raft.MaxAppendEntries * int(c.Raft.MaxEntryBytes)
}

// ownPeer returns this node's entry in raft.peers.
func (c Config) ownPeer() (Peer, bool) {
	for _, p := range c.Raft.Peers {
		if p.ID == c.Node.ID {
			return p, true
		}
	}
	return Peer{}, false
}
