package controller

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// Config are the settings of a Controller.
type Config struct {
	Self int32

	// AutoRebuild (recovery.rebuild: auto) recopies quarantined replicas without an admin request.
	AutoRebuild bool
	// ReplicationFactor is the number of nodes that a rebalance assigns to each Raft group.
	ReplicationFactor int
	// ReapAfter is raft.reap_after: a member that is unreachable for this long is removed. 0 disables the removal.
	ReapAfter time.Duration
	// ExcuseAtLimit is raft.excuse_at_limit: a full Raft log stops waiting for the broker that blocks producers.
	ExcuseAtLimit bool
	// AutoReplace is recovery.replace: auto. BrokerTopics counts the local broker's topics; nil on a witness.
	AutoReplace  bool
	BrokerTopics func(context.Context) (int, error)

	// Broker reports on the local broker. It must be safe for concurrent use.
	Broker           func() announce.BrokerReport
	UnreachableAfter time.Duration // a leader whose broker is down for longer transfers leadership
	RebalanceDelay   time.Duration // how long a preferred leader must be healthy to get its group back

	// AbsentVoters is divergence.Checker.AbsentCatalogVoters.
	AbsentVoters func() []int32
	// UnadoptedOnlyAt is adopt.Adopter.OnlyAt.
	UnadoptedOnlyAt func(ctx context.Context, node int32) []string

	Logger hclog.Logger
}

// View is what this node knows about the others from their announcements; see monitor.Monitor.
type View interface {
	Announcements() map[int32]*announce.Announcement
	Known() map[int32]*announce.Announcement
	LastKnown(id int32) *announce.Announcement
	Published() (*clientview.Published, <-chan struct{})
	Announce()
	AnnounceStop()
	GroupOf(topic uint64, partition int32) *raftnode.Group
	Away(g *raftnode.Group) bool
	LastReplicas() []announce.LastReplica
}

// Proposer commits commands, and waits until this node's catalog is up to date.
type Proposer interface {
	Submit(ctx context.Context, group uint32, kind fsm.Kind, body any) (fsm.Result, error)
	CatalogCurrent(ctx context.Context) error
}

// Applier is what the Controller needs of the component that writes committed batches to the local broker.
type Applier interface {
	Ready(tp fsm.TP, required int64) bool

	Damaged() []apply.Damage
	Verify(ctx context.Context, req repair.VerifyRequest) repair.VerifyResponse
	Dispensable(ctx context.Context, topic uint64) []int32
	OnlyHere(ctx context.Context, tp fsm.TP) (*repair.Offsets, error)
	QuarantineConflicts(topic string) (id uint64, yielded bool)
	Rebuild(ctx context.Context, topic uint64, o rebuild.Options) error
	NoteAcknowledged(tp fsm.TP, earlier int64) error
	ReleaseEmpty(ctx context.Context, topic uint64) error
	GivenUp(ctx context.Context, ranges fsm.LostRanges) (bool, error)

	Refusals() []apply.Refusal
	QuarantineRefused(b apply.Batch, reason string) bool
	BatchStatus(b apply.Batch, pledge int32) string
	ReleaseVote(tp fsm.TP, to int32)
}

// links are the dependencies that all parts of the controller share.
type links struct {
	cfg      Config
	log      hclog.Logger
	node     *raftnode.Node
	view     View
	requests Proposer
	applier  Applier
}

// submit proposes a command to the catalog, and waits for at most submitTimeout.
func (l *links) submit(ctx context.Context, kind fsm.Kind, body any) error {
	ctx, cancel := l.withTimeout(ctx, submitTimeout)
	defer cancel()
	_, err := l.requests.Submit(ctx, fsm.CatalogGroup, kind, body)
	return err
}

// Controller runs the reconciliation loops of one node.
type Controller struct {
	links

	*memberReconciler
	*balancer
	*rebuilder
	*refusalResolver
	replacer     replacer
	exchangeWait exchangeWait
	topics       topicWork

	overdueLogs atomic.Int32 // Raft logs with entries beyond raft.log_max_age

	missingPartitions watch.Value[[]finding.Finding]
}

// New returns a Controller that changes nothing until Run. It registers its peer
// calls, so the node must not be open yet.
func New(cfg Config, n *raftnode.Node, a Applier, v View, requests Proposer) *Controller {
	l := links{cfg: cfg, log: cfg.Logger.Named("cluster"), node: n, view: v, requests: requests, applier: a}
	c := &Controller{links: l,
		memberReconciler: &memberReconciler{links: l, reconciled: reconciledIndexes{at: make(map[uint32]uint64), marks: make(map[learner]uint64)}},
		balancer:         &balancer{links: l},
		rebuilder:        &rebuilder{links: l, rebuilds: newRebuilds()},
		refusalResolver:  &refusalResolver{links: l, refusals: refusals{byPeers: make(map[fsm.TP]peerRefusal), truncations: make(map[fsm.TP]apply.Batch)}}}
	c.topics.claimed = make(map[uint64]struct{})
	c.topics.ended = make(chan struct{}, 1)
	c.handleMembers(n)
	n.HandleNonMembers(transport.MethodReplace, c.handleReplace)
	return c
}

// handleMembers registers the calls that only members may make.
func (c *Controller) handleMembers(r peercall.Registry) {
	batchStatusCall.HandleFrom(r, c.handleBatchStatus)
	verifyCall.Handle(r, c.handleVerify)
	lastReplicasCall.Handle(r, c.handleLastReplicas)
	transferCall.Handle(r, c.handleTransfer)
	confirmTopicsCall.Handle(r, c.handleConfirmTopics)
}

const (
	// retryEvery is the pause before a failed step is tried again.
	retryEvery = 250 * time.Millisecond
	// submitTimeout bounds one proposal.
	submitTimeout = 5 * time.Second
)

func itoa(n int32) string { return strconv.Itoa(int(n)) }

// Run runs the reconciliation loops until ctx ends.
func (c *Controller) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, g := range c.node.Groups() {
		wg.Go(func() { c.memberLoop(ctx, g) })
		wg.Go(func() { c.logExpiryLoop(ctx, g) })
		if c.isWitness() {
			wg.Go(func() { c.witnessTransferLoop(ctx, g) })
		}
	}
	if !c.isWitness() {
		wg.Go(func() { c.balanceLoop(ctx) })
	}
	wg.Go(func() { c.reconcileLoop(ctx) })
	wg.Go(func() { c.missingPartitionsLoop(ctx) })
	wg.Go(func() { c.rebuildLoop(ctx) })
	wg.Go(func() { c.refillLoop(ctx) })
	wg.Go(func() { c.refusalLoop(ctx) })
	wg.Go(func() { c.producerLoop(ctx) })
	if c.cfg.AutoReplace {
		wg.Go(func() { c.askForReplacement(ctx) })
	}
	wg.Wait()
}
