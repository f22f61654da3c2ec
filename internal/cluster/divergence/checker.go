// Package divergence compares this node's state machines with those of the other voters, and replaces one that differs from the
// majority's. Package raftnode suspends the Raft group meanwhile. docs/internals/divergence.md has the design.
package divergence

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/digests"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

const (
	compareEvery = time.Second
	askTimeout   = time.Second
)

// DiffersEvent is the message that a node logs when it first sees that another voter has a different state.
const DiffersEvent = "the replicated state has diverged: another node's differs from this node's"

// Replicas are the replicas on the local broker. apply.Applier describes the methods.
type Replicas interface {
	QuarantineDiverged(group uint32, partitions []fsm.TP) error
	ReviveTopics(ctx context.Context, open map[uint64]string) error
	RestoreConfigs(ctx context.Context, open map[uint64]string, readTrusted func(func(*fsm.Group))) error
	SaveTopic(ctx context.Context, id uint64, name string, remove bool) error
}

// Checker compares and repairs the state machines of one node. Any goroutine may call its methods.
type Checker struct {
	self     int32
	node     *raftnode.Node
	replicas Replicas // nil on a witness
	log      hclog.Logger
	groups   []*group
	exports  exports

	cancel context.CancelFunc // nil before Open
	wg     sync.WaitGroup
}

// group is what the checker knows of one Raft group.
type group struct {
	*raftnode.Group
	applied  uint64        // at the previous comparison; only compareLoop uses it
	replaced bool          // since the group was last resumed; only repairLoop uses it
	due      chan struct{} // wakes repairLoop; capacity 1

	mu        sync.Mutex // guards what follows
	verdict   verdict
	differing map[int32]uint64 // the voters that had another digest at the newest common index, with that index
	suspended []int32          // the other voters that had suspended the group at the newest comparison
	failure   error            // of the newest step of a repair
}

// report is the response of transport.MethodDigests.
type report struct {
	Version int           `json:"version"` // fsm.DigestVersion
	Groups  []groupReport `json:"groups"`
}

type groupReport struct {
	Diverged bool             `json:"diverged,omitempty"`
	Copied   bool             `json:"copied,omitempty"` // see raftnode.Group.CopiedAt
	Samples  []digests.Sample `json:"samples,omitempty"`
}

// New returns a checker for a node that is not open yet. It does nothing until Open.
func New(self int32, n *raftnode.Node, replicas Replicas, log hclog.Logger) *Checker {
	c := &Checker{self: self, node: n, replicas: replicas, log: log.Named("divergence"), exports: exports{byCaller: make(map[exportKey]*export)}}
	for _, g := range n.Groups() {
		c.groups = append(c.groups, &group{Group: g, due: make(chan struct{}, 1), differing: make(map[int32]uint64)})
	}

	n.Handle(transport.MethodDigests, peercall.Handler("a request for digests", c.handleDigests))
	n.Handle(transport.MethodState, peercall.HandlerFrom("a request for a Raft group's state", c.handleState))
	return c
}

// Open starts the comparisons.
func (c *Checker) Open() {
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	c.wg.Go(func() { c.compareLoop(ctx) })
	for _, g := range c.groups {
		c.wg.Go(func() { c.repairLoop(ctx, g) })
	}
}

// Close returns when the checker has stopped.
func (c *Checker) Close() {
	if c.cancel != nil {
		c.cancel()
	}
	c.wg.Wait()
}

func (c *Checker) handleDigests(context.Context, peercall.None) (report, error) {
	r := report{Version: fsm.DigestVersion}
	for _, g := range c.groups {
		r.Groups = append(r.Groups, groupReport{Samples: g.Digests(), Diverged: g.Divergence() != nil, Copied: g.CopiedAt() > 0})
	}
	return r, nil
}

func (c *Checker) compareLoop(ctx context.Context) {
	for watch.Pause(ctx, compareEvery) {
		c.exports.expire()
		held := slices.DeleteFunc(slices.Clone(c.groups), func(g *group) bool { return !c.holds(g) })
		var voters []int32
		for _, g := range held {
			g.hashIfIdle()
			voters = append(voters, g.Voters()...)
		}

		slices.Sort(voters)
		reports := c.ask(ctx, raftnode.Without(slices.Compact(voters), c.self))
		for _, g := range held {
			c.compare(g, reports)
		}
	}
}

// holds reports whether this node is a voter or a learner of a running Raft group.
func (c *Checker) holds(g *group) bool {
	return slices.ContainsFunc(g.Servers(), func(s raftnode.Server) bool { return s.Node == c.self })
}

func (g *group) hashIfIdle() {
	applied := g.Log().Applied().Get()
	if applied == g.applied {
		g.HashIdleState()
	}
	g.applied = applied
}

// ask returns the reports of the nodes that respond with digests that can be compared. Older releases have none.
func (c *Checker) ask(ctx context.Context, nodes []int32) map[int32]report {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	reports, errs := make([]report, len(nodes)), make([]error, len(nodes))
	var asking sync.WaitGroup
	for i, id := range nodes {
		asking.Go(func() {
			reports[i], errs[i] = peercall.Ask[report](ctx, c.node, id, transport.MethodDigests, peercall.None{})
		})
	}
	asking.Wait()

	usable := make(map[int32]report)
	for i, r := range reports {
		if errs[i] == nil && r.Version == fsm.DigestVersion && len(r.Groups) == len(c.groups) {
			usable[nodes[i]] = r
		}
	}
	return usable
}

// compare judges one group's state, and suspends the group if a majority has another one.
func (c *Checker) compare(g *group, reports map[int32]report) {
	g.mu.Lock()
	defer g.mu.Unlock()

	copiedAt, own, voters := g.CopiedAt(), g.Digests(), g.Voters()
	maps.DeleteFunc(g.differing, func(id int32, _ uint64) bool { return !slices.Contains(voters, id) })
	g.suspended = nil

	// A state from a snapshot has no say until it is confirmed, unless an operator has made the decision.
	chosen := g.Divergence() != nil && g.Divergence().Source != 0
	others, allAgree := make(map[int32][]digests.Sample), true
	for _, id := range raftnode.Without(voters, c.self) {
		r, responded := reports[id]
		switch {
		case !responded: // what was known of it stays
			allAgree = false
		case r.Groups[g.ID].Diverged: // it has no say, and reports that itself
			delete(g.differing, id)
			g.suspended = append(g.suspended, id)
		default:
			allAgree = c.compareWith(g, id, own, r.Groups[g.ID].Samples) >= copiedAt && allAgree
			if !r.Groups[g.ID].Copied || chosen {
				others[id] = r.Groups[g.ID].Samples
			}
		}
	}

	g.verdict = judge(own, others, slices.Contains(voters, c.self) && (copiedAt == 0 || chosen), len(voters))
	switch v := g.verdict; {
	case len(v.against) > 0 && g.Divergence() == nil:
		g.failure = g.Suspend(fmt.Sprintf("at index %d its state differs from that of %s", v.index, status.NodeList(v.against)), 0)
	case copiedAt > 0 && (allAgree || v.confirms(copiedAt-1)):
		_ = g.ConfirmCopy(copiedAt) // a failed write stops the node
	}
	if g.Divergence() != nil {
		watch.Signal(g.due)
	}
}

// compareWith notes whether another voter's state differs from this node's. It returns the newest index at which both have a
// digest if these are equal, and otherwise 0. g.mu is held.
func (c *Checker) compareWith(g *group, id int32, own, theirs []digests.Sample) (agreesAt uint64) {
	index, equal := newestCommon(own, theirs)
	switch {
	case equal:
		delete(g.differing, id)
		return index
	case index > 0:
		if _, known := g.differing[id]; !known {
			c.log.Error(DiffersEvent, "group", g.ID, "node", id, "index", index, "next", "lockstep status")
		}
		g.differing[id] = index
	}
	return 0
}
