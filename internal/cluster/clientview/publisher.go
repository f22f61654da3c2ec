package clientview

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

// Config has the settings of a Publisher.
type Config struct {
	Self      int32
	ClusterID string

	// ListsTopics says that a new cluster lists the topics that its brokers had before Lockstep.
	ListsTopics bool
	// Lease is raft.leader_lease_timeout. If this process was suspended for half of it, its leaderships must be
	// confirmed before it serves them.
	Lease time.Duration
	// UnreachableAfter is how long a node's broker may be down before Metadata omits the node.
	UnreachableAfter time.Duration

	Logger hclog.Logger
	Clock  func() time.Time // nil: the wall clock; tests suspend the process with it
}

// Applier is what a Publisher asks of the component that writes to the local broker.
type Applier interface {
	Ready(tp fsm.TP, required int64) bool
	NoteFollowerRead(tp fsm.TP)
}

// Publisher builds a new view whenever the catalog or an announcement has changed it. Any goroutine may call its exported methods.
type Publisher struct {
	cfg     Config
	log     hclog.Logger
	node    *raftnode.Node
	monitor *monitor.Monitor
	applier Applier

	published  watch.Value[*Published]
	stale      chan struct{} // capacity 1
	suspension suspendGuard

	// Only publishLoop uses these.
	catalog     catalogReader
	catalogSeen catalogMark
	terms       []uint64 // by group; see shownTerm
	lastTopics  *publishedTopics
	visibility  visibility
	silent      silentFailures
	started     bool // a view has had no proxy.View.Starting
	wasCutOff   bool // the node has lost contact with a majority at least once
}

// New returns a Publisher whose view does not change until Run.
func New(cfg Config, n *raftnode.Node, of *monitor.Monitor, a Applier) *Publisher {
	if cfg.Clock == nil {
		cfg.Clock = failpoint.Now
	}

	pb := &Publisher{cfg: cfg, log: cfg.Logger.Named("cluster"), node: n, monitor: of, applier: a, stale: make(chan struct{}, 1),
		terms: make([]uint64, len(n.Groups())), visibility: visibility{hideAfter: cfg.UnreachableAfter, nodes: make(map[int32]*brokerVisibility)}}
	pb.suspension.limit = cfg.Lease / 2
	pb.suspension.now = cfg.Clock
	pb.published.Set(pb.buildView())
	return pb
}

// Run publishes views until ctx ends.
func (pb *Publisher) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	pb.suspension.begin()
	wg.Go(func() { pb.watchSuspensions(ctx) })
	for _, g := range pb.node.Groups() {
		wg.Go(func() { pb.watchGroup(ctx, g) })
	}
	pb.publishLoop(ctx)
}

func (pb *Publisher) refreshView() { watch.Signal(pb.stale) }

// watchGroup asks for a view at each change of a Raft group's leader, of its partitions, and of the catalog.
func (pb *Publisher) watchGroup(ctx context.Context, g *raftnode.Group) {
	for {
		_, leadershipChanged := g.Leading.Changed()
		_, leaderChanged := g.Leader.Changed()
		_, partitionsChanged := g.PartitionsChanged().Changed()
		_, catalogChanged := g.CatalogChanged().Changed()
		pb.refreshView()

		select {
		case <-leadershipChanged:
		case <-leaderChanged:
		case <-partitionsChanged:
		case <-catalogChanged:
		case <-ctx.Done():
			return
		}
	}
}

// publishLoop builds a new view when its inputs may have changed, and when an announcement
// expires.
func (pb *Publisher) publishLoop(ctx context.Context) {
	expiry := time.NewTimer(announce.Lifetime)
	defer expiry.Stop()
	for {
		begin := time.Now()
		confirmed := pb.suspension.confirmedCount()
		s := pb.buildView()
		if old := pb.published.Get(); !s.same(old) {
			pb.logContact(old.View, s.View)
			pb.published.Set(s)
		}
		if pb.suspension.notePublished(confirmed) {
			pb.published.Set(s) // wakes the requests that wait for the confirmation
		}
		if !s.expires.IsZero() {
			expiry.Reset(time.Until(s.expires) + time.Millisecond)
		}
		if !watch.PauseAfterWork(ctx, begin) {
			return
		}
		select {
		case <-pb.stale:
		case <-pb.monitor.Updated():
		case <-expiry.C:
		case <-ctx.Done():
			return
		}
	}
}

// Published returns the newest published view, and a channel that is closed at the next one.
// Any goroutine.
func (pb *Publisher) Published() (*Published, <-chan struct{}) { return pb.published.Changed() }

// LeadershipConfirmed says whether this node may rely on its leaderships. It returns false after
// a suspension of the process, until a majority has confirmed them. Any goroutine.
func (pb *Publisher) LeadershipConfirmed() bool { return pb.suspension.leadershipConfirmed() }
