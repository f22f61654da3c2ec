package clustertest

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/slowdisk"
	"lockstep/internal/testkit/testdir"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// RefusePartitions makes all brokers refuse partitions of the first topic.
func (r *Rig) RefusePartitions(partitions ...int32) {
	for _, m := range r.Members {
		m.Applier.Edit(func() {
			for _, p := range partitions {
				m.Applier.Unready[fsm.TP{Topic: 1, Partition: p}] = true
			}
		})
	}
}

// TopicGroup is the Raft group of a partition.
func TopicGroup(t *proxy.Topic, p int32) uint32 { return uint32((t.ID - 1 + uint64(p)) % Groups) }

// RackOf is the rack of a node.
func RackOf(id int32) string { return string(rune('a' + id - 1)) }

const (
	Wait   = 30 * time.Second // the longest wait for anything
	Groups = 3                // Raft groups
)

// Member is one node of the rig.
type Member struct {
	ID      int32
	Node    *raftnode.Node
	Cluster *Parts
	Applier *FakeApplier
	Broker  *watch.Value[announce.BrokerReport]
}

// Rig is three nodes in one process: real Raft in simulated time, and brokers that the test plays.
type Rig struct {
	T        *testing.T
	Dir      string
	Net      *simnet.Network
	Peers    map[int32]string
	Edit     func(*Config)
	Sync     time.Duration // of the disks; 0: writes take no time
	Members  map[int32]*Member
	LogLimit int64                  // raft.log_limit_bytes; 0: the default
	Clients  map[int32]string       // advertised to clients; the default is a port that no node listens on
	Witness  int32                  // the node that has no broker, 0: none
	EditNode func(*raftnode.Config) // may change the settings of each node's Raft groups

	links map[[2]int32]*link // by who dials whom; nil: the nodes connect directly
}

// NewRig returns a rig of three nodes that do not run yet. edit may change each node's settings. Call it
// inside synctest.Test.
func NewRig(t *testing.T, edit func(*Config)) *Rig {
	t.Helper()
	synctest.Wait() // panics outside a bubble
	r := &Rig{T: t, Dir: testdir.InMemory(t), Net: simnet.New(rand.Uint64()), Peers: make(map[int32]string), Edit: edit, Members: make(map[int32]*Member)}
	for id := int32(1); id <= 3; id++ {
		r.Peers[id] = simnet.Address(id)
	}
	t.Cleanup(func() {
		for id := range r.Members {
			r.Stop(id)
		}
	})
	return r
}

// Running starts all three nodes. It waits until clients see the whole cluster, with group g
// led by node g+1.
func Running(t *testing.T, edit func(*Config)) *Rig {
	t.Helper()
	return NewRig(t, edit).run()
}

func (r *Rig) run() *Rig {
	r.T.Helper()
	r.Start(1, 2, 3)
	for _, m := range r.Members {
		r.Sees(m, "three nodes and a catalog", func(s *clientview.Published) bool {
			return s.View.CatalogReady && len(s.View.Nodes) == 3 && slices.Equal(s.Leaders, []int32{1, 2, 3})
		})
	}
	return r
}

// DataDir is a node's data_dir.
func (r *Rig) DataDir(id int32) string { return filepath.Join(r.Dir, fmt.Sprint(id)) }

// logger logs what a node does if LOCKSTEP_TEST_LOG is set.
func logger(id int32) hclog.Logger {
	if os.Getenv("LOCKSTEP_TEST_LOG") == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Name: fmt.Sprintf("n%d", id), Level: hclog.Debug})
}

// NewNode returns a node that is not open.
func (r *Rig) NewNode(id int32) *raftnode.Node {
	r.T.Helper()
	cfg := raftnode.Config{ClusterID: "test", NodeID: id, DataDir: r.DataDir(id), Version: "test",
		Listen: r.Peers[id], Peers: r.peersOf(id), Groups: Groups, LogStore: raftnode.StoreWAL,
		Appends: raftnode.AppendLimits{Entries: 16, FillBytes: 1 << 20}, EntryBytes: 256 << 10, MaxInFlightEntries: 8, SegmentBytes: 1 << 20,
		Timing: raftnode.Timing{HeartbeatTimeout: 500 * time.Millisecond, ElectionTimeout: 500 * time.Millisecond,
			LeaseTimeout: 500 * time.Millisecond, CommitTimeout: 20 * time.Millisecond,
			StoreTimeout: 20 * time.Second, JoinGrace: 500 * time.Millisecond},
		Retention: raftnode.Retention{LogLimitBytes: r.LogLimit},
		Self:      fsm.CatalogNode{Rack: RackOf(id), Raft: r.Peers[id], Listeners: map[string]string{"PLAINTEXT": cmp.Or(r.Clients[id], fmt.Sprintf("localhost:%d", 9091+id))}},
		Logger:    logger(id)}
	if id == r.Witness {
		cfg.Self.Witness, cfg.Self.Listeners = true, nil
	}
	if r.EditNode != nil {
		r.EditNode(&cfg)
	}
	n := raftnode.New(cfg)
	n.UseNetwork(r.Net.Host(id))
	if r.Sync > 0 {
		disk := slowdisk.New(1, id)
		disk.SetSync(r.Sync)
		n.WrapStores(slowdisk.Stores(disk.Wait))
	}
	if err := n.Init(); err != nil {
		r.T.Fatal(err)
	}
	return n
}

// Join connects the parts of a node that is not open. The caller opens both.
func (r *Rig) Join(id int32, n *raftnode.Node) *Member {
	m := &Member{ID: id, Node: n, Broker: new(watch.Value[announce.BrokerReport]),
		Applier: NewApplier(n)}
	m.Broker.Set(announce.BrokerReport{Up: true, Since: time.Now()})
	if id == r.Witness {
		m.Broker.Set(announce.BrokerReport{Witness: true})
	}
	cfg := Config{Self: id, ClusterID: "test", Version: "test", Groups: Groups,
		Lease:  time.Minute, // so that a loaded machine does not count as suspended
		Broker: m.Broker.Get, BrokerChanged: func() <-chan struct{} { _, c := m.Broker.Changed(); return c },
		GroupSettings: func() coordinator.Settings {
			return coordinator.Settings{MaxSession: time.Hour, MaxSize: 100, MaxEntryBytes: 8 << 20, MaxAssignedPartitions: 1 << 20}
		},
		Auto: Automation{ReplicationFactor: 3}, Offsets: Offsets{Retention: 7 * 24 * time.Hour},
		UnreachableAfter: 100 * time.Millisecond, RebalanceDelay: time.Hour, Logger: logger(id)}
	cfg.Transactions.MaxIDs, cfg.Transactions.MaxCommandBytes = 1000, 1<<20
	if r.Edit != nil {
		r.Edit(&cfg)
	}
	m.Cluster = New(cfg, n, m.Applier)
	r.Members[id] = m
	return m
}

// Start starts nodes.
func (r *Rig) Start(ids ...int32) {
	r.T.Helper()
	for _, id := range ids {
		m := r.Join(id, r.NewNode(id))
		m.Cluster.Open()
		if err := m.Node.Open(); err != nil {
			r.T.Fatal(err)
		}
	}
}

// Stop stops nodes.
func (r *Rig) Stop(ids ...int32) {
	r.T.Helper()
	for _, id := range ids {
		m := r.Members[id]
		delete(r.Members, id)
		m.Applier.Release(apply.ErrClosed)
		m.Cluster.Close()
		if err := m.Node.Close(); err != nil {
			r.T.Errorf("close node %d: %v", id, err)
		}
	}
}

// Ctx is a context that ends after Wait.
func (r *Rig) Ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), Wait)
	r.T.Cleanup(cancel)
	return ctx
}

// Submit proposes a single step, as a catalog's leader that then crashes.
func (r *Rig) Submit(n *raftnode.Node, group uint32, kind fsm.Kind, body any) fsm.Result {
	r.T.Helper()
	res, err := n.Submit(r.Ctx(), group, fsm.Control(kind, body))
	if err != nil || res.Verdict == fsm.Rejected {
		r.T.Fatalf("submit %T: %+v, %v", body, res, err)
	}
	return res
}

// Create creates a topic at a member, and waits until that member sees its leaders.
func (r *Rig) Create(m *Member, name string, partitions int32) *proxy.Topic {
	r.T.Helper()
	if err := m.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: name, Partitions: partitions}); err != nil {
		r.T.Fatalf("create %s at node %d: %v", name, m.ID, err)
	}
	r.Sees(m, "the leaders of "+name, func(s *clientview.Published) bool {
		t := s.View.Topics.Named(name)
		return t != nil && !slices.ContainsFunc(t.Partitions, func(p proxy.Partition) bool { return p.Leader < 0 })
	})
	return m.Cluster.View().Topics.Named(name)
}

// LeaderOf returns the node that clients see as a group's leader.
func (r *Rig) LeaderOf(group uint32) *Member {
	r.T.Helper()
	var any *Member
	for _, any = range r.Members {
		break
	}
	seenBy := func(m *Member) *Member {
		s, _ := m.Cluster.Published()
		return r.Members[s.Leaders[group]]
	}
	// The leader itself may see it later than others, or have lost the group by then.
	var leader *Member
	r.Until(fmt.Sprint("a leader of group ", group), func() bool {
		leader = seenBy(any)
		return leader != nil && seenBy(leader) == leader
	})
	return leader
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch is a record batch with one record; pid is -1 without a producer id.
func Batch(pid int64, seq int32, value string) []byte {
	rec := kmsg.Record{Value: []byte(value)}
	body := rec.AppendTo(nil)[1:]
	records := append(binary.AppendVarint(nil, int64(len(body))), body...)
	b := kmsg.RecordBatch{PartitionLeaderEpoch: -1, Magic: 2, ProducerID: pid, FirstSequence: seq, NumRecords: 1, Records: records}
	if pid < 0 {
		b.ProducerEpoch, b.FirstSequence = -1, -1
	}
	b.Length = int32(49 + len(records))
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], castagnoli))
	return raw
}

// Produce appends a batch at a node and waits for the response.
func (r *Rig) Produce(m *Member, t *proxy.Topic, p int32, raw []byte) proxy.AppendResult {
	r.T.Helper()
	done := make(chan proxy.AppendResult, 2)
	m.Cluster.Append(t, p, kafkawire.Part{Batch: raw}, time.Now().Add(Wait), func(a proxy.AppendResult) { done <- a })
	select {
	case a := <-done:
		return a
	case <-time.After(2 * Wait):
		r.T.Fatal("Append was never answered")
		return proxy.AppendResult{}
	}
}
