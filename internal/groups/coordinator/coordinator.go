package coordinator

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// codeNone is Kafka's error code for success.
const codeNone = 0

// Settings are a Kafka broker's settings for consumer groups.
type Settings struct {
	MinSession   time.Duration // group.min.session.timeout.ms
	MaxSession   time.Duration // group.max.session.timeout.ms
	InitialDelay time.Duration // group.initial.rebalance.delay.ms
	MaxSize      int           // group.max.size

	ConsumerSession    time.Duration // group.consumer.session.timeout.ms
	ConsumerHeartbeat  time.Duration // group.consumer.heartbeat.interval.ms
	AssignmentInterval time.Duration // group.consumer.assignment.interval.ms
	ConsumerMaxSize    int           // group.consumer.max.size

	MaxEntryBytes         int  // raft.max_entry_bytes; see limits.go
	MaxAssignedPartitions int  // limit for the partitions and tasks of all modern groups together; see assignmentlimit.go
	GroupLimitReached     bool // the groups have used up their share of the catalog, so no group may be created
	CatalogFull           bool // the whole catalog has reached its size limit, so nothing may make it larger

	BrokerSettings map[string]string // the brokers' combined settings, which are the defaults for group configs
}

// Log is the catalog's Raft log during one term of leadership. Propose and ConfirmLeadership do not block, and call done once, from
// another goroutine. An error means that the leadership has ended or that the outcome is unknown. A new Coordinator must then start from
// the committed state.
type Log interface {
	// Propose commits commands in the order of the calls.
	Propose(cmd fsm.Command, done func(fsm.Result, error))
	// ConfirmLeadership makes a quorum check: it asks a majority whether this node still leads.
	ConfirmLeadership(done func(error))
	// HasGroup reports whether the catalog has a group with this name.
	HasGroup(group string) bool
	// Read calls f with the state of the catalog's Raft group, which f must neither keep nor change.
	Read(f func(*fsm.Group))
}

// Coordinator manages the members of all groups during one Raft term.
type Coordinator struct {
	term     uint64
	settings func() Settings
	log      Log
	logger   hclog.Logger
	closedCh chan struct{}

	nonMemberCommits atomic.Int64 // offset commits in flight from clients that are not members; each may create a group
	totalReserved    atomic.Int64 // partitions that all modern groups and upgrades in flight have reserved; changed only under mu

	assignmentRefusal, shareGroupRefusal atomic.Pointer[pastRefusal]

	mu                    sync.Mutex // guards the following fields and every group
	groups                map[string]*group
	topics                *Topics // updated by latestTopics
	recentIDs             recentIDs
	unknownGroupDeletions []func(code int16) // deletions that wait in respondUnknown
	closed                bool

	refusalLoggedAt time.Time // when checkAssignmentLimit last logged a refusal
}

// Committed holds a group's committed members: Generation for a classic group, or Members for a modern group. If both are nil, the
// group last had members at a feature level below fsm.CoordinatorLevel.
type Committed struct {
	Generation *consumers.Generation
	Members    *consumers.ModernMembers
	Type       consumers.UpdateType // the type of a modern group
}

// New returns a Coordinator with each group's committed members, and restarts their timeouts. The Coordinator calls settings whenever
// it needs a value, because the broker may report its settings only after the term has begun.
func New(term uint64, committed map[string]Committed, settings func() Settings, log Log, logger hclog.Logger) (*Coordinator, error) {
	c := &Coordinator{term: term, settings: settings, log: log, logger: logger, closedCh: make(chan struct{}),
		groups: make(map[string]*group), topics: new(Topics)}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, stored := range committed {
		g := c.newGroup(name)
		if err := c.load(g, stored); err != nil {
			c.close()
			return nil, fmt.Errorf("consumer group %q: %w", name, err)
		}
		c.groups[name] = g
	}
	return c, nil
}

// Ended returns a channel that is closed after Close, or after a proposal has failed.
func (c *Coordinator) Ended() <-chan struct{} { return c.closedCh }

// Close fails all waiting requests with NOT_COORDINATOR.
func (c *Coordinator) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.close()
}

func (c *Coordinator) close() {
	if c.closed {
		return
	}
	c.closed = true
	close(c.closedCh)
	for _, g := range c.groups {
		g.close()
	}
}

// withGroup calls f with the lock held, and passes nil if the group does not exist. While the group has a proposal in flight, the call is
// deferred, so that f sees only committed state. If the coordinator is closed, onClose is called instead of f.
func (c *Coordinator) withGroup(name string, f func(g *group), onClose func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.whenIdle(name, f, onClose)
}

func (c *Coordinator) whenIdle(name string, f func(g *group), onClose func()) {
	g := c.lookUpGroup(name)
	switch {
	case c.closed:
		onClose()
	case g != nil && g.isProposing:
		g.deferredCalls = append(g.deferredCalls, func() { c.whenIdle(name, f, onClose) })
	default:
		f(g)
	}
}

// propose commits a change of a group, and then calls onCommit. If the proposal fails, group.close responds to the waiting members.
func (c *Coordinator) propose(g *group, cmd fsm.Command, onCommit func()) {
	c.proposeWithResult(g, cmd, func(fsm.Result) { onCommit() }, func() {})
}

// proposeWithResult is like propose, but gives onCommit the result. It calls onClose instead if the coordinator or the group is closed.
func (c *Coordinator) proposeWithResult(g *group, cmd fsm.Command, onCommit func(fsm.Result), onClose func()) {
	g.isProposing = true
	c.log.Propose(cmd, func(r fsm.Result, err error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if err == nil && r.Code == kerr.GroupIDNotFound.Code { // a group of another type has just taken the name
			c.unload(g)
			onClose()
			return
		}
		if err != nil || r.Verdict != fsm.Done {
			c.close()
		}
		if c.closed {
			onClose()
			return
		}
		g.isProposing = false
		onCommit(r)
		for len(g.deferredCalls) > 0 && !g.isProposing {
			next := g.deferredCalls[0]
			g.deferredCalls = g.deferredCalls[1:]
			next()
		}
		c.dropIfUnused(g)
	})
}

// unload drops a group from memory and closes it. Its deferred requests then look the name up again.
func (c *Coordinator) unload(g *group) {
	delete(c.groups, g.name)
	c.releaseReservation(g.modern)
	g.close()
}

// logRemoval logs why the coordinator removed a member that did not ask to leave.
func (c *Coordinator) logRemoval(g *group, member, reason string) {
	c.logger.Info("removed a member of a consumer group", "consumer-group", hclog.Quote(g.name), "member", hclog.Quote(member),
		"reason", reason)
}

// DropDeleted unloads the empty groups that the catalog no longer has.
func (c *Coordinator) DropDeleted(inCatalog func(group string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, g := range c.groups {
		if !g.hasMembers() && !g.isProposing && len(g.pendingIDs) == 0 && !inCatalog(name) {
			c.unload(g)
		}
	}
}

// dropIfUnused drops a group that has never had a member, unless one is about to join.
func (c *Coordinator) dropIfUnused(g *group) {
	if g.modern != nil && !g.modern.isCommitted && !g.isProposing { // its first member was refused
		g.modern = nil
	}
	hadMembers := g.generation > 0 || g.modern != nil
	mayGetMembers := g.state != empty || len(g.pendingIDs) > 0 || g.isProposing
	if !hadMembers && !mayGetMembers && c.groups[g.name] == g {
		delete(c.groups, g.name)
	}
}
