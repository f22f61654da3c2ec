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
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

type Config struct {
	Self      int32
	ClusterID string
	Version   string

	// Broker reports on the local broker. Any goroutine.
	Broker func() BrokerReport
	// BrokerChanged returns a channel that is closed at the next change of the report.
	BrokerChanged func() <-chan struct{}

	// Recovery reports on logs, copies and damage; nil: there is no such report. It is called
	// four times a second, from one goroutine.
	Recovery func() RecoveryReport

	// Findings are for status. They are called for each announcement, and must not block.
	Findings []func() []finding.Finding

	// Reports adds the disk and backup reports to each announcement. It may be nil.
	Reports func(*Announcement)

	// RetentionSettings (retention of offsets and transactional ids) and Settings are sent to the peers.
	RetentionSettings RetentionSettings
	Settings          string

	// OffsetsRetention returns RetentionSettings.Offsets, which may follow the brokers. It returns 0 while that is unknown.
	OffsetsRetention func() time.Duration

	// ListsTopics says that a new cluster lists the topics that its brokers had before Lockstep.
	ListsTopics bool

	// Lease is raft.leader_lease_timeout. If this process was suspended for half of it, its leaderships must be
	// confirmed before it serves them.
	Lease time.Duration

	// UnreachableAfter is how long a node's broker may be down before Metadata omits the node.
	UnreachableAfter time.Duration

	// RebalanceDelay is raft.leader_rebalance_delay. A short one shortens the back-offs.
	RebalanceDelay time.Duration

	Logger hclog.Logger

	Clock         func() time.Time      // nil: the wall clock; tests suspend the process with it, or set its clock wrong
	DiskPace      func() diskguard.Pace // nil: the node's; tests slow its disk down with it
	UnknownLevels int                   // tests of mixed builds: how many of the newest feature levels this node does not announce
}

// Applier is the part of the applier that the Monitor reports on.
type Applier interface {
	Ready(tp fsm.TP, required int64) bool
	WhenVisible(tp fsm.TP, end int64, fn func(error))
	NoteFollowerRead(tp fsm.TP)
	NoteLeaderApplied(group uint32, applied uint64)
	Status(group uint32) apply.GroupStatus
	Missing(group uint32, due uint64) (partitions []fsm.TP, all bool)
	Changes() *watch.Index
	BoundTopics(limit int) []topics.Bound
}

// Changes is the controller's progress, which the Monitor includes in announcements.
type Changes interface {
	Rebuilds() []RebuildStatus
	ReconciledIndex(group uint32) uint64
}

// Monitor tracks which nodes are up and which of them lead. It exchanges announcements with the peers, and publishes the view
// from which clients get their Metadata.
type Monitor struct {
	cfg     Config
	log     hclog.Logger
	node    *raftnode.Node
	applier Applier
	changes Changes // set by Open

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	own        announcer
	views      publisher
	store      *store
	readiness  readiness
	suspension suspendGuard
	clocks     clocks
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
	outboxes      map[int32]*outbox // by peer; owned by announceLoop
	commitMarks   []commitMarks     // by group; owned by announceLoop
	dueIndexes    []dueIndex        // by group; owned by announceLoop
	paces         []pace            // by group; owned by announceLoop
	disk          diskPace
	losses        map[int32]fitness.Losses // by node; owned by announceLoop
	roundTrips    roundTrips
	unreached     watch.Value[[]finding.Finding] // set by watchReach
}

// publisher is the state for building views. The fields from catalogSeen on belong to publishLoop.
type publisher struct {
	published watch.Value[*Published]
	viewStale chan struct{} // capacity 1

	catalogSeen  catalogMark
	terms        []uint64 // by group; see shownTerm
	lastTopics   *publishedTopics
	replacements uint64 // of the catalog's state, when lastTopics were built
	visibility   visibility
	silent       silentFailures
	started      bool // a view has had no proxy.View.Starting
	wasCutOff    bool // the node has lost contact with a majority at least once
}

// New returns a Monitor that does nothing until Open. It registers its peer calls, so
// the node must not be open yet.
func New(cfg Config, n *raftnode.Node, a Applier) *Monitor {
	host, _ := os.Hostname() // only shown to operators, and may be empty
	m := &Monitor{cfg: cfg, log: cfg.Logger.Named("cluster"), node: n, applier: a,
		own: announcer{host: host, process: rand.Text(), outboxes: make(map[int32]*outbox),
			announceDue: make(chan struct{}, 1), partitionsDue: make(chan struct{}, 1),
			commitMarks: make([]commitMarks, len(n.Groups())), dueIndexes: make([]dueIndex, len(n.Groups())), paces: make([]pace, len(n.Groups()))},
		views:     publisher{viewStale: make(chan struct{}, 1), visibility: visibility{hideAfter: cfg.UnreachableAfter, nodes: make(map[int32]*brokerVisibility)}},
		store:     newStore(),
		readiness: readiness{known: make(map[uint32]*groupReadiness)}}
	if cfg.Clock == nil {
		m.cfg.Clock = failpoint.Now
	}
	if cfg.DiskPace == nil {
		m.cfg.DiskPace = n.DiskPace
	}
	m.own.losses, m.views.terms = make(map[int32]fitness.Losses), make([]uint64, len(n.Groups()))
	m.suspension.limit, m.suspension.now = cfg.Lease/2, m.cfg.Clock
	m.clocks.judged.Store(new(fitness.Clock))
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.views.published.Set(m.buildView())
	n.Handle(transport.MethodAnnounce, m.handleAnnouncement)
	n.Handle(transport.MethodReach, peercall.HandlerFrom("a request to dial the caller", m.handleReach))
	return m
}

// Open starts to announce and to publish.
func (m *Monitor) Open(changes Changes) {
	m.changes = changes
	for _, g := range m.node.Groups() {
		m.wg.Go(func() { m.watchGroup(m.ctx, g) })
		m.wg.Go(func() { onChanges(m.ctx, g.LogFullChanged, m.Announce) })
	}
	m.suspension.begin()
	m.wg.Go(func() { m.watchSuspensions(m.ctx) })
	m.wg.Go(func() { onChanges(m.ctx, m.cfg.BrokerChanged, m.Announce) })
	m.wg.Go(func() { onChanges(m.ctx, m.applierChanged, m.notePartitions) })
	m.wg.Go(func() { m.announcePartitions(m.ctx) })
	m.wg.Go(func() { m.announceLoop(m.ctx) })
	m.wg.Go(func() { m.publishLoop(m.ctx) })
	m.wg.Go(func() { m.watchReach(m.ctx) })
}

// Close returns when all goroutines have ended.
func (m *Monitor) Close() {
	m.cancel()
	m.wg.Wait()
}

// Announce asks for an announcement at once. Any goroutine.
func (m *Monitor) Announce() { watch.Signal(m.own.announceDue) }

func (m *Monitor) refreshView() { watch.Signal(m.views.viewStale) }

// AnnounceStop announces that this node stops.
func (m *Monitor) AnnounceStop() {
	m.own.stopping.Store(true)
	m.Announce()
}

// watchGroup announces changes of leadership and of the set of partitions.
func (m *Monitor) watchGroup(ctx context.Context, g *raftnode.Group) {
	for {
		leading, leadershipChanged := g.Leading.Changed()
		_, leaderChanged := g.Leader.Changed()
		_, shapeChanged := g.PartitionsChanged().Changed()
		_, catalogChanged := g.CatalogChanged().Changed()
		select {
		case <-leadershipChanged:
			m.Announce()
			if l := g.Leading.Get(); l != nil && l != leading {
				m.announceWhenReady(l)
			}
		case <-leaderChanged:
		case <-shapeChanged:
			m.notePartitions()
		case <-catalogChanged:
		case <-ctx.Done():
			return
		}
		m.refreshView()
	}
}

// announceWhenReady triggers an announcement whenever a partition catches up to the offset that a new leader needs.
func (m *Monitor) announceWhenReady(l *raftnode.Leadership) {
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

// publishLoop builds a new view when its inputs may have changed, and when an announcement
// expires.
func (m *Monitor) publishLoop(ctx context.Context) {
	expiry := time.NewTimer(announcementTTL)
	defer expiry.Stop()
	for {
		begin, confirmed := time.Now(), m.suspension.confirmedCount()
		s := m.buildView()
		if old := m.views.published.Get(); !s.same(old) {
			m.logContact(old.View, s.View)
			m.views.published.Set(s)
		}
		if m.suspension.notePublished(confirmed) {
			m.views.published.Set(s) // wakes the requests that wait for the confirmation
		}
		if !s.expires.IsZero() {
			expiry.Reset(time.Until(s.expires) + time.Millisecond)
		}
		if !pauseAfter(ctx, begin) {
			return
		}
		select {
		case <-m.views.viewStale:
		case <-expiry.C:
		case <-ctx.Done():
			return
		}
	}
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
func (m *Monitor) Announcements() map[int32]*Announcement {
	announced, _ := m.store.unexpired()
	return announced
}

// Published returns the newest published view, and a channel that is closed at the next one.
// Any goroutine.
func (m *Monitor) Published() (*Published, <-chan struct{}) { return m.views.published.Changed() }

// LeadershipConfirmed says whether this node may rely on its leaderships. It returns false after
// a suspension of the process, until a majority has confirmed them. Any goroutine.
func (m *Monitor) LeadershipConfirmed() bool { return m.suspension.leadershipConfirmed() }

// SetFormerTopics sets the topics of the local broker that an earlier cluster wrote.
func (m *Monitor) SetFormerTopics(names []string) { m.own.formerTopics.Set(names) }
