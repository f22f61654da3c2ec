package raftnode

import (
	"cmp"
	"context"
	"crypto/tls"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"

	"lockstep/fsm"
	"lockstep/internal/raft/walstore"
	"lockstep/transport"
)

// Config of a node. All fields are required unless a default is named.
type Config struct {
	ClusterID string
	NodeID    int32
	DataDir   string
	Version   string

	Listen string             // internode port
	Peers  map[int32]string   // host:port by node id, this node included
	TLS    func() *tls.Config // nil: plaintext
	Join   bool               // only join an existing cluster, never bootstrap one

	Bootstrap Bootstrap

	Groups   uint32
	LogStore string // StoreWAL or StoreBoltDB

	Appends            AppendLimits
	EntryBytes         int // largest size of an entry, unless one command is larger
	MaxInFlightEntries int
	SegmentBytes       int // of raft-wal

	Timing    Timing
	Retention Retention

	// Self is this node's catalog entry. Init fills in its id and incarnation.
	Self fsm.CatalogNode

	// Broker detects an old or lost data_dir; nil turns that off. See setback.go.
	Broker LocalBroker

	Logger hclog.Logger
}

// Bootstrap configures which nodes start a new cluster. With the zero value, any majority of the peers may do so.
type Bootstrap struct {
	// Founders are the bootstrap nodes (raft.founders); empty means all peers. All other peers can only join an existing cluster.
	Founders []int32
	// AllPeers makes a bootstrap wait for every peer, instead of a majority of the bootstrap nodes. MayStartEarly, which may be nil,
	// suspends AllPeers while it returns true.
	AllPeers      bool
	MayStartEarly func() bool
}

// AppendLimits bound one AppendEntries.
type AppendLimits struct {
	Entries   int // the most entries that Raft puts into one request
	FillBytes int // a request may exceed Entries while it stays below this size (default 0)
	PadAbove  int // an entry above this size counts as several entries (default 0: never)
}

// LocalBroker is the node's Kafka broker. Its records show whether data_dir is stale or lost.
type LocalBroker interface {
	// WaitUp returns when the broker is reachable.
	WaitUp(ctx context.Context) error
	// Ahead describes committed records that the broker has but that are missing from the groups' state machines. It returns "" if
	// there are none. copied is set if data_dir was copied or moved since the last start.
	Ahead(ctx context.Context, groups []*fsm.Group, copied bool) (string, error)
	// Objection returns why this node must not bootstrap a cluster, or "". An error means that the broker cannot tell yet.
	// unreachablePeers is set if some peers do not respond.
	Objection(ctx context.Context, unreachablePeers bool) (string, error)
}

// Timing of a node. All are required unless a default is named.
type Timing struct {
	HeartbeatTimeout, ElectionTimeout, LeaseTimeout, CommitTimeout time.Duration

	StoreTimeout time.Duration // if a write to disk takes longer, the node stops (default 0: never)

	// JoinGrace is how long a majority of empty nodes waits for the other peers before it bootstraps (default 2 s). With AllPeers,
	// it is also how long a starting node waits for calls from members that are not in its raft.peers.
	JoinGrace time.Duration
	// BrokerWait is how long a starting member waits for the broker to confirm that the Raft log is not stale (default 0).
	BrokerWait time.Duration
}

// Retention limits the groups' logs. Zero values mean the defaults.
type Retention struct {
	// SnapshotBytes is how much log a group applies between two snapshots (default 64 MiB).
	SnapshotBytes int64
	// LogRetainBytes is how much log all groups together keep for followers that lag (default
	// 512 MiB).
	LogRetainBytes int64
	// LogLimitBytes caps the log of all groups that the broker has not flushed yet (default 4 GiB). Above it, leaders accept
	// no new records.
	LogLimitBytes int64
	// LogMaxAge is the longest time that an entry stays on disk, provided that every broker has it (default 24 h).
	LogMaxAge time.Duration
	// RewriteRoom returns how many bytes the node may use in a directory to write deleted logs again (default: no limit).
	RewriteRoom func(dir string) int64
}

func (r *Retention) defaults() {
	r.SnapshotBytes = cmp.Or(r.SnapshotBytes, 64<<20)
	r.LogRetainBytes = cmp.Or(r.LogRetainBytes, 512<<20)
	r.LogLimitBytes = cmp.Or(r.LogLimitBytes, 4<<30)
	r.LogMaxAge = cmp.Or(r.LogMaxAge, 24*time.Hour)
}

// testHooks let tests replace the disk and disturb the messages of Raft. They are nil otherwise.
type testHooks struct {
	log    func(group uint32, s raft.LogStore) raft.LogStore
	stable func(group uint32, s raft.StableStore) raft.StableStore
	snaps  func(group uint32, s raft.SnapshotStore) raft.SnapshotStore
	trans  func(group uint32, t raftTransport) raftTransport
	hello  func(*transport.Hello)
	files  walstore.Files
	meta   func(types.MetaStore) types.MetaStore
}
