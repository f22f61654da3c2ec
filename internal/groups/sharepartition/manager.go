package sharepartition

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/sharestate"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/groups/deadletter"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/timesearch"
	"lockstep/internal/sys/watch"
)

// Config are the settings of a Manager. A witness has neither Broker nor Applier, and serves nothing.
type Config struct {
	Self    int32
	Broker  Broker
	Applier Applier
	// DeadLetters reaches the dead-letter topics.
	DeadLetters deadletter.Cluster
	// ReadAheadBytes bounds the batches in memory, of all partitions together.
	ReadAheadBytes int
	// Linearizable makes a quorum check before each delivery, instead of relying on the leader's read lease.
	Linearizable bool
	Logger       hclog.Logger
}

// Broker reads the local broker's logs, as broker.Reader does.
type Broker interface {
	timesearch.Broker
	RangeWithTxnStatus(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) ([]byte, int64, broker.TxnStatuses, error)
}

// Applier reports how much of the committed logs is written to the local broker, as apply.Applier does.
type Applier interface {
	WhenVisible(tp fsm.TP, end int64, fn func(error))
	Served(tp fsm.TP) (end int64, serves bool)
	Changes() *watch.Index
	Compacted(topic uint64) bool
	Transactions(tp fsm.TP) (had bool, flatEnd int64)
}

// View is what this node knows about the others (monitor.Monitor).
type View interface {
	Published() (*clientview.Published, <-chan struct{})
	GroupOf(topic uint64, partition int32) *raftnode.Group
	Announcements() map[int32]*announce.Announcement
	LeadershipConfirmed() bool
	NowMs() int64
}

// Requests confirms that what this node reads is current (requests.Requests).
type Requests interface {
	CatalogCurrent(ctx context.Context) error
	UpToDate(ctx context.Context) error
	ConfirmLeader(ctx context.Context, group uint32) error
	GroupConfig(group string) groupconfig.Config
}

// Manager serves the share-partitions whose partitions this node leads. It is safe for concurrent use.
type Manager struct {
	cfg      Config
	log      hclog.Logger
	node     *raftnode.Node
	view     View
	requests Requests
	metrics  metrics
	report   watch.Value[report]
	arrivals sync.Map      // *arrival by logEnd
	rounds   chan struct{} // has an element for each round of dead letters that is under way

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	// mu guards the fields below, and all sessions, share-partitions and partitions. Never block while holding it. It is taken
	// before a state machine's lock.
	mu         sync.Mutex
	partitions map[fsm.TP]*partition
	sessions   int
	chunks     list.List // of *chunk; the one that was used last is at the back
	chunkBytes int
	losses     map[sharestate.Key]*losses
	writers    map[sharestate.Key]*letterWriter
}

// askTimeout bounds a request to other nodes. It outlasts an election, and ends before clients' timeouts.
const askTimeout = 4 * time.Second

// New returns a Manager that serves nothing until Open. It registers its peer call, so the node must not be open yet.
func New(cfg Config, n *raftnode.Node, v View, r Requests) *Manager {
	m := &Manager{cfg: cfg, log: cfg.Logger.Named("queues"), node: n, view: v, requests: r, metrics: newMetrics(),
		partitions: make(map[fsm.TP]*partition), losses: make(map[sharestate.Key]*losses),
		writers: make(map[sharestate.Key]*letterWriter), rounds: make(chan struct{}, roundsAtOnce)}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	sharePositionsCall.Handle(n, m.handlePositions)
	return m
}

// Open starts to follow the leaderships.
func (m *Manager) Open() {
	for _, g := range m.node.Groups() {
		m.wg.Go(func() { m.followLeadership(g) })
	}
	m.wg.Go(m.upkeep)
}

// Close fails the waiting requests, and returns when all goroutines have ended.
func (m *Manager) Close() {
	m.mu.Lock()
	m.cancel()
	m.eachServed((*served).end)
	m.mu.Unlock()
	m.wg.Wait()
}

// followLeadership unloads the share-partitions of a term that is over.
func (m *Manager) followLeadership(g *raftnode.Group) {
	for range watch.Changes(m.ctx, g.Leading.Changed) {
		m.mu.Lock()
		m.eachServed(func(q *served) {
			if q.of.group == g && !q.inTerm() {
				q.end()
			}
		})
		m.mu.Unlock()
	}
}

func (m *Manager) eachServed(f func(*served)) {
	for _, p := range m.partitions {
		for _, q := range p.shares {
			f(q)
		}
	}
}

// termOf returns the term in which this node leads a group, 0 if it does not.
func termOf(g *raftnode.Group) uint64 {
	if l := g.Leading.Get(); l != nil {
		return l.Term
	}
	return 0
}

// stillLeads reports whether no other node can have led a group before the call.
func (m *Manager) stillLeads(ctx context.Context, g *raftnode.Group) bool {
	return !m.cfg.Linearizable && g.HoldsLease() && m.view.LeadershipConfirmed() || m.requests.ConfirmLeader(ctx, g.ID) == nil
}
