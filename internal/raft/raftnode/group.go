package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/filter"
	"lockstep/internal/raft/filter/pipeline"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/raft/raftnode/repeatlog"
	"lockstep/internal/sys/watch"
)

// Group is one Raft group on this node.
type Group struct {
	ID       uint32
	n        *Node
	log      hclog.Logger
	raftLog  *repeatlog.Logger // wraps log for Raft, and suppresses repeated lines
	machine  *machine
	limiter  *raftLogLimiter
	disk     diskUse
	proposer *proposer.Proposer

	// Leading is nil unless this node leads the group and has applied every earlier entry.
	Leading watch.Value[*Leadership]
	// Leader is the node that leads the group as far as this node knows, 0 if none.
	Leader  watch.Value[int32]
	sources leaderSources
	lease   atomic.Pointer[knownLease]

	// SteppedDown is true while this node has stepped down, but hashicorp/raft still considers it the leader; see stepdown.go.
	SteppedDown watch.Value[bool]
	liveness    liveness
	counts      leaderCounts

	running atomic.Pointer[instance] // nil before start
	wg      sync.WaitGroup
	down    chan struct{} // closed by stop when Raft is down

	mu        sync.Mutex // guards what follows, and changes of Leading
	transfers transfers
}

// liveness holds the state with which a group stays available on slow and stalled machines.
type liveness struct {
	abandonedTerm uint64        // newest term in which this node stepped down, or MaxUint64 if it has failed; guarded by Group.mu
	stepDownTerm  atomic.Uint64 // newest term in which this node's leader announced that it stepped down
	progress      progress
	elections     electionTimer
}

type leaderCounts struct {
	changes    atomic.Int64 // of the leader, since this node started
	leaderless atomic.Int64 // total nanoseconds without a leader
}

// instance is what runs between start and stop. It does not change.
type instance struct {
	raft   *raft.Raft
	trans  *filter.Transport
	stores *stores
}

func newGroup(n *Node, id uint32) *Group {
	g := &Group{ID: id, n: n, log: n.log.Named(fmt.Sprintf("raft.g%d", id)), down: make(chan struct{}),
		transfers: transfers{gate: newAppendGate()}, machine: newMachine(id, n.fail, n.life.ctx.Done())}
	g.raftLog = repeatlog.New(g.log)
	g.limiter = newRaftLogLimiter(g.log, n.cfg.Retention.SnapshotBytes, g.share(n.cfg.Retention.LogRetainBytes))
	g.machine.log = g.log
	g.machine.limit = g.share(n.cfg.Retention.LogLimitBytes)
	g.machine.witness = n.cfg.Self.Witness
	g.proposer = g.newProposer()
	g.machine.onRefused = g.proposer.StartOver
	return g
}

// share is this group's part of a limit for all groups.
func (g *Group) share(total int64) int64 { return max(total/int64(g.n.cfg.Groups), 1) }

// Raft returns the running instance, nil before the node is a member.
func (g *Group) Raft() *raft.Raft {
	if i := g.running.Load(); i != nil {
		return i.raft
	}
	return nil
}

// Log returns the group's log for the applier. It may be read once Applied has grown.
func (g *Group) Log() *machine { return g.machine }

// Read calls f with the group's state machine, which f must neither keep nor change. Any goroutine.
func (g *Group) Read(f func(*fsm.Group)) { g.machine.read(f) }

// ChangedAt returns when this node last applied an entry or snapshot. The replicated clock has not advanced since.
func (g *Group) ChangedAt() time.Time { return time.UnixMilli(g.machine.changes.atMs.Load()) }

// CatalogChanged grows when the catalog changes (group 0).
func (g *Group) CatalogChanged() *watch.Index { return &g.machine.changes.catalog }

// PartitionsChanged grows when partitions are opened or closed.
func (g *Group) PartitionsChanged() *watch.Index { return &g.machine.changes.partitions }

func (g *Group) raftConfig(notify chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	cfg := g.n.cfg
	c.LocalID = g.n.serverID()
	c.HeartbeatTimeout = cfg.Timing.HeartbeatTimeout
	c.ElectionTimeout = cfg.Timing.ElectionTimeout
	c.LeaderLeaseTimeout = cfg.Timing.LeaseTimeout
	c.CommitTimeout = cfg.Timing.CommitTimeout
	c.MaxAppendEntries = cfg.Appends.Entries
	c.ShutdownOnRemove = false
	c.NotifyCh = notify
	c.Logger = g.raftLog
	c.NoLegacyTelemetry = true
	// raftLogLimiter decides when to take a snapshot, and guardedLog what to delete.
	c.SnapshotThreshold = math.MaxUint64
	c.SnapshotInterval = 24 * time.Hour
	c.TrailingLogs = 1
	return c
}

// start starts Raft on the opened stores, and closes them if it fails. The close is deferred, because a failed write of the term
// ends this goroutine (see ballot.Store.SetUint64) and stops the node.
func (g *Group) start(ctx context.Context, s *stores) (err error) {
	started := false
	defer func() {
		if !started {
			err = errors.Join(err, s.close())
		}
	}()
	var hooked raftTransport
	sendAhead := func(entries []*raft.Log) { g.sendAhead(hooked, entries) }
	trans, err := filter.Open(g.n.transport, g.filterConfig(s, raftLog{s.logs, s.guard, &s.disk.floor, s.ballot, sendAhead}))
	if err != nil {
		return err
	}
	defer func() {
		if !started {
			err = errors.Join(err, trans.Close())
		}
	}()
	g.limiter.connect(g.machine, s)
	s.ballot.Candidacy = func() []byte { return g.candidacy(trans) }
	hooked = trans
	if hook := g.n.hooks.trans; hook != nil {
		hooked = hook(g.ID, trans)
	}
	notify := make(chan bool, 16)
	r, err := raft.NewRaft(g.raftConfig(notify), g.machine, trans.Log(), s.stable, s.snaps, hooked)
	if err != nil {
		return fmt.Errorf("start raft group %d: %w", g.ID, err)
	}
	started = true
	g.running.Store(&instance{r, trans, s})
	changes := make(chan raft.Observation, 64)
	r.RegisterObserver(raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		if q, ok := o.Data.(raft.RequestVoteRequest); ok { // Raft's main loop calls this filter itself
			s.ballot.NoteRequest(q.Term)
		}
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	}))
	trans.Start(r)
	g.wg.Go(func() { g.proposer.Run(ctx) })
	g.wg.Go(func() { g.watchLeading(ctx, notify) })
	g.wg.Go(func() { g.watchLeader(ctx, r, changes) })
	g.wg.Go(func() { g.watchMainLoop(ctx, r, trans) })
	g.wg.Go(func() { g.limiter.run(ctx, r) })
	g.wg.Go(func() { s.disk.floor.Run(ctx) })
	return nil
}

func (g *Group) filterConfig(s *stores, log raft.LogStore) filter.Config {
	cfg := g.n.cfg
	return filter.Config{
		Group: g.ID, Self: g.n.serverID(), Log: log, Logger: g.log, ElectionTimeout: cfg.Timing.ElectionTimeout,
		Pipeline:      pipeline.Config{MaxEntries: cfg.Appends.Entries, FillBytes: cfg.Appends.FillBytes, Entry: g.storedEntry, IsAwaited: g.isAwaited},
		FlushTerm:     s.ballot.Flush,
		VotedRecently: func(term uint64) bool { return g.votedRecently(s, term) },
		OnVote:        g.noteVote,
		OnMatch:       g.noteMatch,
	}
}

// raftTransport is what Raft and its log need of a filter.Transport.
type raftTransport interface {
	raft.Transport
	SendAhead(entries []*raft.Log, commit uint64)
}

// sendAhead replicates a leader's entries in parallel with its own disk write. Only Raft's main loop may call it, because another
// goroutine could read a commit index that a later leader has set.
func (g *Group) sendAhead(trans raftTransport, entries []*raft.Log) {
	if g.raftLeads() && len(entries) > 0 {
		trans.SendAhead(entries, g.Raft().CommitIndex())
	}
}

// storedEntry returns an entry that Raft has written, nil if there is none.
func (g *Group) storedEntry(index uint64) *raft.Log {
	i := g.running.Load()
	e := new(raft.Log)
	if i == nil || index > i.raft.LastIndex() || i.stores.logs.GetLog(index, e) != nil {
		return nil
	}
	return e
}

// LastLogTerm returns the term of the group's last entry on this node, and 0 before Raft runs. Any goroutine.
func (g *Group) LastLogTerm() uint64 {
	r := g.Raft()
	if r == nil {
		return 0
	}
	stats := r.Stats()
	inLog, _ := strconv.ParseUint(stats["last_log_term"], 10, 64) // the library has printed these numbers
	inSnapshot, _ := strconv.ParseUint(stats["last_snapshot_term"], 10, 64)
	return max(inLog, inSnapshot)
}

// term is 0 before Raft runs.
func (g *Group) term() uint64 {
	if r := g.Raft(); r != nil {
		return r.CurrentTerm()
	}
	return 0
}

// raftLeads reports whether hashicorp/raft considers this node the leader. It becomes true before Leading is set.
func (g *Group) raftLeads() bool {
	r := g.Raft()
	return r != nil && r.State() == raft.Leader
}

// stop stops Raft and closes the stores. The node's context has ended, and no group
// starts any more. Called once.
func (g *Group) stop() error {
	i := g.running.Load()
	if i == nil {
		return nil
	}
	down := i.raft.Shutdown()
	err := i.trans.Close() // before waiting for Shutdown: this aborts the RPCs that Raft waits for
	err = errors.Join(err, down.Error())
	close(g.down)
	g.wg.Wait()
	g.raftLog.Flush()
	return errors.Join(err, i.stores.close())
}
