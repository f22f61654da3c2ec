package transactions

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// Config are the settings of Transactions.
type Config struct {
	Self            int32
	MaxIDs          int // transactions.max_ids
	MaxCommandBytes int // raft.max_entry_bytes
	Logger          hclog.Logger

	// BrokerSettings returns the brokers' settings that are in force. It must not block. A witness has none.
	BrokerSettings func() map[string]string
	// StoreCommits returns when the local broker has the decision and the offsets of every commit in this node's catalog. It may be nil.
	StoreCommits func(context.Context) error

	// Overrides for tests; 0 selects endWait, stuckAfter and forgetAfter.
	EndWait, StuckAfter, ForgetAfter time.Duration
}

// Applier says when the local broker has what is committed.
type Applier interface {
	Ready(tp fsm.TP, required int64) bool
	WhenBatchVisible(tp fsm.TP, end int64, at fsm.LogPosition, fn func(error))
}

// View is what this node knows about the others (monitor.Monitor).
type View interface {
	GroupOf(topic uint64, partition int32) *raftnode.Group
	TransactionSupport() (able, known bool, why string)
	RetentionSettings() announce.RetentionSettings
	Throttled(group uint32, tp fsm.TP) (follower int32, clock time.Time)
}

// Requests is the part of requests.Requests that transactions build on.
type Requests interface {
	Submit(ctx context.Context, group uint32, kind fsm.Kind, body any) (fsm.Result, error)
	CatalogCurrent(ctx context.Context) error
	ProducerID(ctx context.Context) (int64, error)
	GroupCoordinator() *coordinator.Coordinator
	AppendIn(t partlog.Transaction, topic *proxy.Topic, partition int32, batch kafkawire.Part, deadline time.Time, done func(proxy.AppendResult))
}

// Transactions implements proxy.Transactions.
type Transactions struct {
	cfg      Config
	log      hclog.Logger
	node     *raftnode.Node
	applier  Applier
	view     View
	requests Requests

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	calls     callSlots
	verified  verified
	putOff    putOff
	ends      proposedEnds
	counts    counts
	throttled throttled

	// oldestOpen has the time at which this node first saw each group's oldest open transaction. The state machine does not record that.
	oldestOpen watch.Value[map[uint32]time.Time]

	mu      sync.Mutex          // guards the fields below; taken before the catalog's lock
	leading context.Context     // ends with the leadership of the catalog; nil without one
	tracked map[string]*tracked // by transactional id
}

var _ proxy.Transactions = (*Transactions)(nil)

const (
	// endWait is how long a request waits for its id's last transaction to complete.
	endWait = time.Second
	// slotWait replaces endWait for a batch, because its leader's call holds one of few slots meanwhile. The leader then asks again.
	slotWait = 250 * time.Millisecond
	// stuckAfter is how long a transaction may stay prepared before the status reports it.
	stuckAfter = 30 * time.Second
	// forgetAfter is Kafka's default of transactional.id.expiration.ms.
	forgetAfter = 7 * 24 * time.Hour

	// retryEvery is the longest pause before a failed step is tried again.
	retryEvery = 250 * time.Millisecond
	// submitTimeout bounds one proposal.
	submitTimeout = 5 * time.Second
)

// New returns Transactions that coordinate nothing until Open. It registers its peer calls, so the node
// must not be open yet.
func New(cfg Config, n *raftnode.Node, a Applier, v View, r Requests) *Transactions {
	c := &Transactions{cfg: cfg, log: cfg.Logger.Named("transactions"), node: n, applier: a, view: v, requests: r,
		tracked: make(map[string]*tracked)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	endTransactionCall.Handle(n, c.endHere)
	endTransactionsBelowCall.Handle(n, c.endBelowHere)
	verifyTransactionCall.Handle(n, c.verifyHere)
	return c
}

// Open starts to coordinate whenever this node leads the catalog. A witness never coordinates: producers cannot reach it, so
// their transactions would time out.
func (c *Transactions) Open() {
	if c.node.IsWitness(c.cfg.Self) {
		return
	}
	c.wg.Go(c.followLeadership)
	c.wg.Go(c.watchPartitions)
}

// Close returns when all goroutines have ended.
func (c *Transactions) Close() {
	c.cancel()
	c.wg.Wait()
}

// read calls f with this node's catalog, which f must neither keep nor change.
func (c *Transactions) read(f func(*fsm.Group, *txnids.Transactions)) {
	c.node.Catalog().Read(func(g *fsm.Group) { f(g, g.Catalog.Transactions) })
}

// submit proposes one of the coordinator's own commands, and reports whether it changed the state.
func (c *Transactions) submit(ctx context.Context, kind fsm.Kind, body any) (changed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	r, err := c.requests.Submit(ctx, fsm.CatalogGroup, kind, body)
	return err == nil && r.Transaction != nil && r.Transaction.Changed, err
}
