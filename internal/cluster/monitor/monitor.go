package monitor

import (
	"context"
	"crypto/rand"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

type Config struct {
	Self    int32
	Version string

	// Broker reports on the local broker. Any goroutine.
	Broker func() announce.BrokerReport
	// BrokerChanged returns a channel that is closed at the next change of the report.
	BrokerChanged func() <-chan struct{}

	// Recovery reports on logs, copies and damage; nil: there is no such report. It is called
	// four times a second, from one goroutine.
	Recovery func() announce.RecoveryReport

	// Findings are for status. They are called for each announcement, and must not block.
	Findings []func() []finding.Finding

	// Reports adds the disk and backup reports to each announcement. It may be nil.
	Reports func(*announce.Announcement)

	// RetentionSettings (retention of offsets and transactional ids) and Settings are sent to the peers.
	RetentionSettings announce.RetentionSettings
	Settings          string

	// OffsetsRetention returns RetentionSettings.Offsets, which may follow the brokers. It returns 0 while that is unknown.
	OffsetsRetention func() time.Duration

	// RebalanceDelay is raft.leader_rebalance_delay. A short one shortens the back-offs.
	RebalanceDelay time.Duration

	Logger hclog.Logger

	Clock         func() time.Time      // nil: the wall clock; tests set it wrong
	DiskPace      func() diskguard.Pace // nil: the node's; tests slow its disk down with it
	UnknownLevels int                   // tests of mixed builds: how many of the newest feature levels this node does not announce
}

// Applier is the part of the applier that the Monitor reports on.
type Applier interface {
	Ready(tp fsm.TP, required int64) bool
	WhenVisible(tp fsm.TP, end int64, fn func(error))
	NoteLeaderApplied(group uint32, applied uint64)
	Status(group uint32) apply.GroupStatus
	Unsettled(group uint32) (partitions []fsm.TP, generation uint64)
	Changes() *watch.Index
	BoundTopics(limit int) []topics.Bound
}

// Changes is the controller's progress, which the Monitor includes in announcements.
type Changes interface {
	Rebuilds() []announce.RebuildStatus
	ReconciledIndex(group uint32) uint64
}

// Monitor tracks which nodes are up and which of them lead. It exchanges announcements with the peers.
type Monitor struct {
	cfg     Config
	log     hclog.Logger
	node    *raftnode.Node
	applier Applier
	changes Changes // set by Run

	own       announcer
	updated   chan struct{} // see Updated; capacity 1
	store     *store
	readiness readiness
	clocks    clocks
}

// announcer is the state for building this node's announcements.
type announcer struct {
	host         string // of this process
	process      string // random
	number       atomic.Uint64
	stopping     atomic.Bool
	formerTopics watch.Value[[]string] // topics of the local broker that an earlier cluster wrote

	announceDue   chan struct{}     // capacity 1
	partitionsDue chan struct{}     // capacity 1; see announcePartitions
	senders       sync.WaitGroup    // one for each outbox
	outboxes      map[int32]*outbox // by peer; owned by announceLoop
	commitMarks   []commitMarks     // by group; owned by announceLoop
	dueIndexes    []dueIndex        // by group; owned by announceLoop
	paces         []pace            // by group; owned by announceLoop
	disk          diskPace
	losses        map[int32]fitness.Losses // by node; owned by announceLoop
	roundTrips    roundTrips
	unreached     watch.Value[[]finding.Finding] // set by watchReach
}

// New returns a Monitor that does nothing until Run. It registers its peer calls, so
// the node must not be open yet.
func New(cfg Config, n *raftnode.Node, a Applier) *Monitor {
	host, _ := os.Hostname() // only shown to operators, and may be empty
	m := &Monitor{cfg: cfg, log: cfg.Logger.Named("cluster"), node: n, applier: a,
		own: announcer{host: host, process: rand.Text(), outboxes: make(map[int32]*outbox),
			announceDue: make(chan struct{}, 1), partitionsDue: make(chan struct{}, 1),
			commitMarks: make([]commitMarks, len(n.Groups())), dueIndexes: make([]dueIndex, len(n.Groups())), paces: make([]pace, len(n.Groups()))},
		updated:   make(chan struct{}, 1),
		store:     newStore(),
		readiness: readiness{known: make(map[uint32]*groupReadiness)}}
	if cfg.Clock == nil {
		m.cfg.Clock = failpoint.Now
	}
	if cfg.DiskPace == nil {
		m.cfg.DiskPace = n.DiskPace
	}
	m.own.losses = make(map[int32]fitness.Losses)
	m.clocks.judged.Store(new(fitness.Clock))
	n.Handle(transport.MethodAnnounce, m.handleAnnouncement)
	reachCall.HandleFrom(n, m.handleReach)
	return m
}

// Run announces this node until ctx ends.
func (m *Monitor) Run(ctx context.Context, changes Changes) {
	m.changes = changes

	var wg sync.WaitGroup
	defer wg.Wait()
	for _, g := range m.node.Groups() {
		wg.Go(func() { m.watchGroup(ctx, g) })
		wg.Go(func() { onChanges(ctx, g.LogFullChanged, m.Announce) })
	}
	wg.Go(func() { onChanges(ctx, m.cfg.BrokerChanged, m.Announce) })
	wg.Go(func() { onChanges(ctx, m.applierChanged, m.notePartitions) })
	wg.Go(func() { m.announcePartitions(ctx) })
	wg.Go(func() { m.watchReach(ctx) })

	m.announceLoop(ctx)
	m.own.senders.Wait()
}

// Updated is signalled whenever an announcement has been stored, this node's own included. It is for a single reader.
func (m *Monitor) Updated() <-chan struct{} { return m.updated }

// IsRunning reports whether the local broker is up, and the node is not stopping. Any goroutine.
func (m *Monitor) IsRunning() bool { return m.cfg.Broker().Up && !m.own.stopping.Load() }

// Announce asks for an announcement at once. Any goroutine.
func (m *Monitor) Announce() { watch.Signal(m.own.announceDue) }

// AnnounceStop announces that this node stops.
func (m *Monitor) AnnounceStop() {
	m.own.stopping.Store(true)
	m.Announce()
}

// watchGroup announces changes of leadership and of the set of partitions.
func (m *Monitor) watchGroup(ctx context.Context, g *raftnode.Group) {
	var announced *raftnode.Leadership
	for {
		leading, leadershipChanged := g.Leading.Changed()
		_, partitionsChanged := g.PartitionsChanged().Changed()
		if leading != announced {
			announced = leading
			m.Announce()
			m.announceWhenReady(leading)
		}

		select {
		case <-leadershipChanged:
		case <-partitionsChanged:
			m.notePartitions()
		case <-ctx.Done():
			return
		}
	}
}

// announceWhenReady triggers an announcement whenever a partition catches up to the offset that a new leader needs.
func (m *Monitor) announceWhenReady(l *raftnode.Leadership) {
	if l == nil {
		return
	}
	for tp, end := range l.Required {
		if !m.applier.Ready(tp, end) {
			m.applier.WhenVisible(tp, end, func(error) { m.notePartitions() })
		}
	}
}

// onChanges calls f each time next's channel fires. It gets the channel before the call, to miss no change.
func onChanges(ctx context.Context, next func() <-chan struct{}, f func()) {
	for {
		changed := next()
		f()
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (m *Monitor) applierChanged() <-chan struct{} {
	_, changed := m.applier.Changes().Changed()
	return changed
}

func roleName(s raft.RaftState) string {
	switch s {
	case raft.Leader:
		return "leader"
	case raft.Candidate:
		return "candidate"
	case raft.Follower:
		return "follower"
	default:
		return "down"
	}
}

// Announcements returns the valid announcements by node. Any goroutine.
func (m *Monitor) Announcements() map[int32]*announce.Announcement {
	announced, _ := m.store.unexpired()
	return announced
}

// SetFormerTopics sets the topics of the local broker that an earlier cluster wrote.
func (m *Monitor) SetFormerTopics(names []string) { m.own.formerTopics.Set(names) }
