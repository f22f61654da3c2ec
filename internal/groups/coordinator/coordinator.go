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

	ConsumerSession   time.Duration // group.consumer.session.timeout.ms
	ConsumerHeartbeat time.Duration // group.consumer.heartbeat.interval.ms
	ConsumerInterval  time.Duration // group.consumer.assignment.interval.ms
	ConsumerMaxSize   int           // group.consumer.max.size

	MaxBytes    int  // raft.max_entry_bytes; see limits.go
	MaxAssigned int  // partitions and tasks of all groups together; see assigned.go
	Full        bool // consumer groups have reached their limit in the catalog
	CatalogFull bool // the whole catalog has reached its limit: nothing may make it larger

	LeaderEpochs  bool // every node can decode commits with leader epochs: fsm.LeaderEpochLevel
	BothProtocols bool // a group may mix classic and consumer protocol members: fsm.ShareLevel
	StaticStreams bool // streams groups may have static members: fsm.StaticStreamsLevel

	Brokers map[string]string // the settings of all brokers together, for groupconfig.Config
}

// Log is the catalog's log, as the leader of one term sees it. Propose and Confirm do not
// block. They call done once, from another goroutine. An error means that the leadership
// has ended or that the outcome is unknown: then a new Coordinator must start from what was
// committed.
type Log interface {
	// Propose commits commands in the order of the calls.
	Propose(cmd fsm.Command, done func(fsm.Result, error))
	// Confirm asks a majority whether this node still leads.
	Confirm(done func(error))
	// HasGroup reports whether the catalog has a consumer group.
	HasGroup(group string) bool
	// Topics returns the catalog's topics, nil if they still have the known version.
	Topics(known uint64) *Topics
	// Read calls f with the state of the catalog's Raft group, which f must neither keep nor change.
	Read(f func(*fsm.Group))
}

// Coordinator manages the members of all consumer groups in one term.
type Coordinator struct {
	term     uint64
	settings func() Settings
	log      Log
	logger   hclog.Logger
	ended    chan struct{}

	toolCommits atomic.Int64 // commits in flight from non-members: each may create a consumer group
	assigned    atomic.Int64 // the sum of modernGroup.counted, and of upgrades in flight; changed only under mu

	mu      sync.Mutex // guards the following fields and every group
	groups  map[string]*group
	topics  *Topics // as last read
	recent  recentIDs
	unknown []func(code int16) // deletions that wait in respondUnknown
	closed  bool

	refusalLogged time.Time  // by noRoomFor
	turnedAway    turnedAway // safe for concurrent use
}

// Committed holds a consumer group's committed members, of one protocol or the other. If
// both fields are nil, the last members are from below fsm.CoordinatorLevel.
type Committed struct {
	Generation *consumers.Generation
	Members    *consumers.EpochMembers
	Of         consumers.UpdateOf // the type of the Members
}

// New returns a Coordinator with each group's committed members, whose timers all start at full length. settings is called on
// each use, because the broker may report them only after the leadership has begun.
func New(term uint64, committed map[string]Committed, settings func() Settings, log Log, logger hclog.Logger) (*Coordinator, error) {
	c := &Coordinator{term: term, settings: settings, log: log, logger: logger, ended: make(chan struct{}), groups: make(map[string]*group), topics: new(Topics)}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, has := range committed {
		g := c.newGroup(name)
		if err := c.load(g, has); err != nil {
			c.close()
			return nil, fmt.Errorf("consumer group %q: %w", name, err)
		}
		c.groups[name] = g
	}
	return c, nil
}

// Ended returns a channel that is closed when the coordinator has ended, by Close or
// because a proposal failed.
func (c *Coordinator) Ended() <-chan struct{} { return c.ended }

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
	close(c.ended)
	for _, g := range c.groups {
		g.end()
	}
}

// withGroup calls f with a consumer group, nil if there is none. If a proposal of the group
// is in flight, it waits, so that f sees the committed state. It calls ended if the
// coordinator has ended.
func (c *Coordinator) withGroup(name string, f func(g *group), ended func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.whenIdle(name, f, ended)
}

func (c *Coordinator) whenIdle(name string, f func(g *group), ended func()) {
	g := c.lookUp(name)
	switch {
	case c.closed:
		ended()
	case g != nil && g.proposing:
		g.waiting = append(g.waiting, func() { c.whenIdle(name, f, ended) })
	default:
		f(g)
	}
}

// propose commits a change of a consumer group and then calls then. If the coordinator ends, g.end responds to the
// waiting members.
func (c *Coordinator) propose(g *group, cmd fsm.Command, then func()) {
	c.proposeFor(g, cmd, func(fsm.Result) { then() }, func() {})
}

// proposeFor is propose with the command's result. It calls ended in place of then if the coordinator or the group has ended.
func (c *Coordinator) proposeFor(g *group, cmd fsm.Command, then func(fsm.Result), ended func()) {
	g.proposing = true
	c.log.Propose(cmd, func(r fsm.Result, err error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if err == nil && r.Code == kerr.GroupIDNotFound.Code { // a group of another type has just taken the name
			c.forget(g)
			ended()
			return
		}
		if err != nil || r.Verdict != fsm.Done {
			c.close()
		}
		if c.closed {
			ended()
			return
		}
		g.proposing = false
		then(r)
		for len(g.waiting) > 0 && !g.proposing {
			next := g.waiting[0]
			g.waiting = g.waiting[1:]
			next()
		}
		c.dropUnused(g)
	})
}

// forget drops a group from memory. Waiting requests look it up again.
func (c *Coordinator) forget(g *group) {
	delete(c.groups, g.name)
	c.stopCounting(g.epochs)
	g.end()
}

// logRemoval tells the operator why a member loses its partitions without having left.
func (c *Coordinator) logRemoval(g *group, member, reason string) {
	c.logger.Info("removed a member of a consumer group", "consumer-group", hclog.Quote(g.name), "member", hclog.Quote(member), "reason", reason)
}

// DropDeleted drops consumer groups without members that the catalog no longer has.
func (c *Coordinator) DropDeleted(known func(group string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, g := range c.groups {
		if !g.hasMembers() && !g.proposing && len(g.pendingIDs) == 0 && !known(name) {
			c.forget(g)
		}
	}
}

// dropUnused drops a consumer group that never had a member.
func (c *Coordinator) dropUnused(g *group) {
	if g.epochs != nil && !g.epochs.committed && !g.proposing { // its first member was refused
		g.epochs = nil
	}
	hadMembers := g.generation > 0 || g.epochs != nil
	mayGetMembers := g.state != empty || len(g.pendingIDs) > 0 || g.proposing
	if !hadMembers && !mayGetMembers && c.groups[g.name] == g {
		delete(c.groups, g.name)
	}
}
