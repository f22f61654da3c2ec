package raftnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/slowdisk"
)

// simOrder ends a machine's process.
type simOrder struct {
	kind string        // simStop, simKill, simPower or simSetBack
	down time.Duration // until the next start
	done chan struct{} // closed after the next start; may be nil
	harm simHarm

	copyTo string // gets a copy of data_dir; may be empty
}

const (
	simStop    = "stop"
	simKill    = "kill"
	simPower   = "power"
	simSetBack = "set-back" // stops, and starts with an older copy of data_dir
)

// simMachine is a machine with a disk, a node and a broker.
type simMachine struct {
	w      *simWorld
	id     int32
	disk   *simDisk
	pace   *slowdisk.Disk
	broker *simBroker
	orders chan simOrder

	copyEnd int64       // the broker's end when data_dir was copied, 0 without a copy; owned by run
	aside   atomic.Bool // data_dir is an older copy

	damaged *simDamaged // owned by run

	diesSending atomic.Int64 // nanoseconds; see simRaft.SendAhead
	gotSnapshot atomic.Bool  // from a leader, in a cluster with a witness
	stalls      simStalls
	snapshots   [simGroups]atomic.Uint64              // the highest index of a snapshot that it has begun to write
	logs        [simGroups]watch.Value[raft.LogStore] // of its newest process
	*simStatus

	mu   sync.Mutex // guards what follows
	node *Node      // nil while it is down
}

func (m *simMachine) running() *Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.node
}

func (m *simMachine) dataDir() string { return filepath.Join(m.w.dir, fmt.Sprintf("node-%d", m.id)) }
func (m *simMachine) copyDir() string { return filepath.Join(m.w.dir, fmt.Sprintf("copy-%d", m.id)) }
func (m *simMachine) asideDir() string {
	return filepath.Join(m.w.dir, fmt.Sprintf("aside-%d", m.id))
}

func (m *simMachine) config() Config {
	p := m.w.plan
	peers := make(map[int32]string)
	for id := int32(1); int(id) <= p.Nodes; id++ {
		peers[id] = simnet.Address(id)
	}
	if p.OneName {
		peers[m.id] = "localhost:7400"
	}
	cfg := Config{ClusterID: "sim", NodeID: m.id, DataDir: m.dataDir(), Version: "sim", Listen: simnet.Address(m.id), Peers: peers,
		Groups: simGroups, LogStore: p.Store, Appends: AppendLimits{Entries: 16, FillBytes: 64 << 10}, EntryBytes: 4 << 10, MaxInFlightEntries: 4, SegmentBytes: 16 << 10,
		Timing: Timing{HeartbeatTimeout: 500 * time.Millisecond, ElectionTimeout: 500 * time.Millisecond, LeaseTimeout: 400 * time.Millisecond,
			CommitTimeout: 50 * time.Millisecond, JoinGrace: 2 * time.Second},
		Retention: Retention{SnapshotBytes: 64 << 10, LogRetainBytes: 32 << 10, LogLimitBytes: 64 << 20},
		Self:      fsm.CatalogNode{Listeners: map[string]string{"PLAINTEXT": "localhost:9092"}, Raft: peers[m.id]},
		Broker:    m.broker, Logger: simLogger(m.id)}
	if m.isWitness() {
		cfg.Self.Witness, cfg.Broker = true, nil
	}
	if p.Consensus != nil && p.Consensus.ShortLogs {
		cfg.Retention.SnapshotBytes, cfg.Retention.LogRetainBytes = 8<<10, 4<<10
	}
	return cfg
}

func simLogger(id int32) hclog.Logger {
	if os.Getenv("LOCKSTEP_TEST_LOG") == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Name: fmt.Sprintf("n%d", id), Level: hclog.Debug})
}

func (m *simMachine) newNode(cfg Config) *Node {
	n := New(cfg)
	n.hooks = testHooks{
		trans: func(group uint32, inner raftTransport) raftTransport {
			return &simRaft{inner.(*groupTransport), m.w, m.id, group}
		},
		stable: func(_ uint32, s raft.StableStore) raft.StableStore { return simStable{s, m.disk} },
		snaps:  func(_ uint32, s raft.SnapshotStore) raft.SnapshotStore { return simSnaps{s, m.disk} },
		files:  m.disk.files(),
		meta:   func(s types.MetaStore) types.MetaStore { return simMeta{s, m.disk} },
	}
	n.UseNetwork(m.w.net.Host(m.id))
	if m.w.plan.Store == StoreBoltDB {
		n.hooks.log = func(_ uint32, s raft.LogStore) raft.LogStore { return simLog{s, m.disk} }
	}
	m.observeStores(n)
	if simWritesMayWait() {
		n.WrapStores(slowdisk.Stores(m.pace.Wait))
	}
	return n
}

// run starts the machine's node again and again until the round ends.
func (m *simMachine) run(ctx context.Context) {
	var order simOrder
	for m.boot(ctx) {
		order = m.live(ctx, order.done)
		if ctx.Err() != nil {
			return
		}
		if err := errors.Join(m.between(order), m.harm(order)); err != nil {
			m.w.faultf("machine %d: %v", m.id, err)
			return
		}
		if order.down > 0 {
			_ = simPause(ctx, int(order.down.Milliseconds()))
		}
	}
}

// live runs the node's process once, and returns how it ended.
func (m *simMachine) live(ctx context.Context, started chan struct{}) (order simOrder) {
	cfg, closeLog := m.unevenConfig()
	defer closeLog()
	if m.joins != nil {
		cfg.Join, cfg.Peers, cfg.Self.Raft = true, m.joins, simnet.Address(m.id)
	}
	n := m.newNode(cfg)
	err := n.Init()
	if err == nil {
		err = n.Open()
	}
	if started != nil {
		close(started)
	}
	if err != nil {
		if !m.disk.failing() && !m.refuses(n, err) {
			m.w.faultf("node %d does not start: %v", m.id, err)
		}
		m.end(n, simKill)
		return simOrder{kind: simKill, down: 500 * time.Millisecond}
	}
	m.w.noteStart(n)
	following, stop := context.WithCancel(ctx)
	var follower sync.WaitGroup
	if !m.isWitness() {
		follower.Go(func() { m.broker.follow(following, n.Group(1).Log()) })
	}
	if m.w.plan.Witness != 0 {
		follower.Go(func() { m.hearCheckpoints(following, n) })
	}
	m.mu.Lock()
	m.node = n
	m.mu.Unlock()
	select {
	case order = <-m.orders:
	case <-m.disk.ended():
		order = simOrder{kind: simKill, down: 300 * time.Millisecond}
		if m.disk.rnd.IntN(2) == 0 { // after the process ended, only this goroutine uses rnd
			order.kind = simPower
		}
	case <-n.Failed():
		if !m.disk.failing() && !m.refuses(n, n.Err()) && !m.removed.Load() {
			m.w.faultf("node %d ends by itself: %v", m.id, n.Err())
		}
		order = simOrder{kind: simKill, down: 500 * time.Millisecond}
	case <-ctx.Done():
		order = simOrder{kind: simStop}
	}
	m.mu.Lock()
	m.node = nil
	m.mu.Unlock()
	for _, g := range n.groups {
		simReplica{m, g}.noteApplied()
		simReplica{m, g}.compareDigests()
	}
	if order.kind != simStop && order.kind != simSetBack {
		m.disk.die()
	}
	stop()
	follower.Wait()
	m.end(n, order.kind)
	return order
}

// end ends a node's process. After a kill the node writes nothing more.
func (m *simMachine) end(n *Node, kind string) {
	defer m.pace.Release()()
	if kind == simKill || kind == simPower {
		for _, g := range n.groups {
			if i := g.running.Load(); i != nil {
				i.stores.guard.Fail(errGone)
			}
		}
	}
	if err := n.Close(); err != nil && kind == simStop {
		m.w.faultf("node %d does not stop: %v", m.id, err)
	}
	if err := m.mend(ranRaft(n)); err != nil {
		m.w.faultf("machine %d: %v", m.id, err)
	}
}

// simUnwritten is more than a broker lags behind its node here.
const simUnwritten = 50

// between changes a machine's data while it is down.
func (m *simMachine) between(o simOrder) error {
	if o.kind == simPower { // of the data_dir that was in use
		m.broker.powerCut()
		if err := m.disk.powerCut(); err != nil {
			return err
		}
	}
	if m.aside.Swap(false) { // the operator follows the node's advice
		m.disk.replaced()
		if err := replaceDir(m.dataDir(), m.asideDir()); err != nil {
			return err
		}
	}
	if o.copyTo != "" {
		if err := replaceDir(o.copyTo, m.dataDir()); err != nil {
			return err
		}
	}
	switch {
	case o.kind == simStop && m.copyEnd == 0 && m.w.plan.Consensus == nil:
		// The log may be ahead of this machine's broker. It has hardly more than what all
		// clients were told.
		m.copyEnd = max(m.broker.end(), int64(len(m.w.ackedNow())))
		return replaceDir(m.copyDir(), m.dataDir())
	case o.kind == simSetBack && m.copyEnd > 0 && m.broker.end() > m.copyEnd+simUnwritten:
		m.aside.Store(true)
		m.disk.replaced()
		return errors.Join(replaceDir(m.asideDir(), m.dataDir()), replaceDir(m.dataDir(), m.copyDir()))
	}
	return nil
}

// replaceDir replaces a directory with a copy of another.
func replaceDir(to, from string) error {
	return errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from)))
}

// order ends the machine's process, unless it is not running.
func (m *simMachine) order(ctx context.Context, o simOrder) {
	ctx, cancel := context.WithTimeout(ctx, simPatience)
	defer cancel()
	select {
	case m.orders <- o:
	case <-ctx.Done():
		if o.done != nil {
			close(o.done)
		}
	}
}
