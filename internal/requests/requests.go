package requests

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/statesize"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/security/aclsync"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/transport"
)

// Config are the settings of Requests.
type Config struct {
	Self   int32
	Groups uint32

	MaxBatchBytes int              // a larger batch is refused before it is proposed
	StateSize     *statesize.Meter // refuses new producers while the replicated state is at its limit

	// AcknowledgeAtCommit lets this node mark batches as certain.
	AcknowledgeAtCommit bool

	// LargestBatch may allow more than MaxBatchBytes, and says what would allow yet more. It may be nil.
	LargestBatch func() (bytes int, advice string)

	// GroupSettings returns the local broker's settings for consumer groups.
	GroupSettings func() coordinator.Settings

	// AccessApplied is the revision of the catalog's ACLs and quotas that the local broker has;
	// nil: changes do not wait for it.
	AccessApplied *watch.Index
	// AccessEverywhere returns a revision that every member's broker has; nil: no deleted rule is forgotten.
	AccessEverywhere func() uint64
	// EncryptUsers encrypts SCRAM credentials: see aclsync.Enforcer.
	EncryptUsers func(context.Context, []kafkawire.UserChange) ([]fsm.EncryptedUser, []*aclsync.Refusal, error)

	// Acknowledged tells the replication throttle how long producers waited. It may be nil.
	Acknowledged func(waited time.Duration, responses int, cost int64)

	Logger hclog.Logger

	IdleAfter time.Duration // 0: the constant idleAfter; shorter in tests
}

// Applier reports when the local broker has committed records ("visible") or a new log start offset ("started").
type Applier interface {
	Ready(tp fsm.TP, required int64) bool
	Served(tp fsm.TP) (end int64, serves bool)
	WhenVisible(tp fsm.TP, end int64, fn func(error))
	WhenBatchVisible(tp fsm.TP, end int64, at fsm.LogPosition, fn func(error))
	WhenStarted(tp fsm.TP, offset int64, fn func(error))
}

// View is what this node knows about the others (monitor.Monitor).
type View interface {
	// Published returns the view that clients see, and a channel that is closed at the next one.
	Published() (*clientview.Published, <-chan struct{})
	Announcements() map[int32]*announce.Announcement
	GroupOf(topic uint64, partition int32) *raftnode.Group
	LeadershipConfirmed() bool
	MayPromise(g *raftnode.Group) bool
	RetentionSettings() announce.RetentionSettings
}

// TopicChecker asks all brokers about a topic before it is created.
type TopicChecker interface {
	// CheckName refuses a name under which a broker holds a topic, or may hold one.
	CheckName(ctx context.Context, name string) *proxy.KafkaError
	// Obstacle returns the error of a broker that permanently rejects the topic, nil if none does.
	Obstacle(ctx context.Context, spec proxy.TopicSpec) *proxy.KafkaError
}

// Requests proposes the requests of clients, and waits for their outcomes.
type Requests struct {
	cfg     Config
	log     hclog.Logger
	node    *raftnode.Node
	applier Applier
	view    View
	topics  TopicChecker // nil: topics are created unchecked

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	stages       stages
	producerIDs  producerIDs
	appends      map[uint32]*groupAppends // by group
	minLevelSeen atomic.Bool              // see hasMinLevel
	catalogCheck *sharedCheck
	leaderChecks map[uint32]*sharedCheck // by group; fixed after Open
	coordinator  groupCoordinator
	groupVisits  *semaphore.Weighted // see maxGroupVisits
}

const (
	// retryEvery is the pause before a failed step is tried again.
	retryEvery = 250 * time.Millisecond
	// submitTimeout bounds one proposal.
	submitTimeout = 5 * time.Second
)

// errClosing is returned while the node stops.
var errClosing = errors.New("the node is stopping")

// New returns Requests that serve nothing until Open. It registers its peer calls, so the node must not be open yet.
func New(cfg Config, n *raftnode.Node, a Applier, v View, topics TopicChecker) *Requests {
	log := cfg.Logger.Named("cluster")
	rq := &Requests{cfg: cfg, log: log, node: n, applier: a, view: v, topics: topics,
		stages: newStages(), producerIDs: newProducerIDs(), groupVisits: semaphore.NewWeighted(maxGroupVisits),
		catalogCheck: newSharedCheck(), leaderChecks: make(map[uint32]*sharedCheck)}
	rq.appends = newGroupAppends(rq)
	rq.ctx, rq.cancel = context.WithCancel(context.Background())
	n.Handle(transport.MethodReadIndex, rq.handleReadIndex)
	n.Handle(transport.MethodAccessRevision, rq.handleAccessRevision)
	visibleCall.Handle(n, rq.handleVisible)
	removeMembersCall.Handle(n, rq.removeMembersHere)
	return rq
}

// Open starts to carry out requests.
func (rq *Requests) Open() {
	for _, g := range rq.node.Groups() {
		b := newSharedCheck()
		rq.leaderChecks[g.ID] = b
		rq.wg.Go(func() { b.run(rq.ctx, func(ctx context.Context) error { return rq.confirmLeader(ctx, g) }) })
		rq.wg.Go(func() { rq.watchRemote(rq.ctx, g) })
		rq.wg.Go(func() { rq.appends[g.ID].releaseAfterStepDown(rq.ctx) })
	}
	rq.wg.Go(func() { rq.catalogCheck.run(rq.ctx, rq.followCatalog) })
	rq.wg.Go(func() { rq.offsetsLoop(rq.ctx) })
	rq.wg.Go(func() { rq.manageGroups(rq.ctx) })
}

// Close fails the requests that still wait, and returns when all goroutines have ended.
func (rq *Requests) Close() {
	rq.cancel()
	rq.wg.Wait()
}
