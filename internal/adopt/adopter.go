package adopt

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

type Config struct {
	Self   int32
	Groups uint32

	// AutoAdopt adopts, without an admin request, the topics that need no decision (topics.adopt: auto).
	AutoAdopt bool
	// TakeOver adopts everything before clients are accepted. It is nil unless topics.adopt is all.
	TakeOver *TakeOver
	// Broker reports on the local broker. Any goroutine.
	Broker func() announce.BrokerReport
	// Ignored returns a line for each config of the local broker, its groups and a topic that the cluster will not obey. It may be
	// nil. Any goroutine.
	Ignored func(ctx context.Context, topic string) []string
	// Tables reads what an earlier cluster has noted on the local broker, and finishes that cluster's transactions. It may be nil.
	Tables EarlierBroker
	// Defaults returns the cluster's default topic configs, as far as they are known. It is set if Tables is. Any goroutine.
	Defaults func() map[string]string
	// Flush gives the local broker the committed offsets and the groups' configs (standalone.Keeper). It is nil without a broker.
	Flush func(ctx context.Context) (standalone.Flushed, error)
	// HandBackRetention lets the local broker enforce its topics' retention again; nil: it already does.
	HandBackRetention func(ctx context.Context) error
	// HandBackSettings writes all topic configs to the local broker, and returns the topics that are still being written to.
	// NeedsLogDir counts what is left for lockstep leave --log-dir. Both may be nil.
	HandBackSettings func(ctx context.Context) (busy []string, err error)
	NeedsLogDir      func() (withFillers, loadedFolders int)

	// AwaitMarkers waits until the local broker has every committed transaction marker. RestoreVerification turns the broker's
	// transaction verification back on. Both may be nil.
	AwaitMarkers, RestoreVerification func(ctx context.Context) error

	Logger hclog.Logger

	AdoptEvery time.Duration // 0: 5 s; shorter in tests
}

// View is what this node knows about the others (monitor.Monitor).
type View interface {
	Announcements() map[int32]*announce.Announcement
	SetFormerTopics(names []string)
	Changed() (*proxy.View, <-chan struct{})
}

// Requests is what an adoption needs of the path that client requests take.
type Requests interface {
	// Submit commits a command in a Raft group.
	Submit(ctx context.Context, group uint32, kind fsm.Kind, body any) (fsm.Result, error)
	// CatalogCurrent waits until this node's catalog has every acknowledged change.
	CatalogCurrent(ctx context.Context) error
	// AwaitPartitions waits until clients see that many partitions of a topic.
	AwaitPartitions(ctx context.Context, id uint64, name string, total int) error
}

// Adopter imports topics that brokers held before Lockstep (foreign topics), and prepares brokers for Lockstep's removal.
type Adopter struct {
	cfg          Config
	log          hclog.Logger
	node         *raftnode.Node
	view         View
	requests     Requests
	transactions Transactions
	brokers      *BrokerTopics // nil: nothing can be adopted

	takenOver     chan struct{}               // closed when clients may be accepted
	progress      watch.Value[string]         // of the takeover
	unadoptedACLs watch.Value[string]         // why the takeover did not adopt ACLs or quotas
	unlisted      watch.Value[string]         // the nodes that the initial topic listing waits for
	deleted       watch.Value[[]string]       // the topics in the state CopyDeleted, at the last topic listing
	unfinished    watch.Value[[]ForeignTopic] // likewise, in the state CopyUnfinished

	rejoinUntil watch.Value[time.Time] // see InitialRebalanceDelay
}

// New returns an Adopter that does nothing by itself until Run. It registers its peer
// calls, so the node must not be open yet.
func New(cfg Config, n *raftnode.Node, v View, requests Requests, transactions Transactions, brokers *BrokerTopics) *Adopter {
	adopter := &Adopter{cfg: cfg, log: cfg.Logger.Named("cluster"), node: n, view: v, requests: requests, transactions: transactions, brokers: brokers}
	adopter.takenOver = make(chan struct{})
	if brokers != nil {
		brokers.awaitAll = cfg.AutoAdopt
		brokers.ignored = cfg.Ignored
		brokers.earlier.broker = cfg.Tables
		brokers.earlier.running = adopter.runningCluster
		brokers.finisher = cfg.Tables
		brokers.earlier.defaults = cfg.Defaults
		brokers.tookOver = cfg.TakeOver != nil && cfg.TakeOver.Founder
	} else {
		close(adopter.takenOver)
	}
	leaveCall.Handle(n, adopter.handleLeave)
	return adopter
}

// Run takes over from the broker, and then looks for foreign topics until ctx ends.
func (a *Adopter) Run(ctx context.Context) {
	if a.brokers == nil {
		return
	}
	a.takeOver(ctx)
	close(a.takenOver)
	a.adoptLoop(ctx)
}
