// Package divergence detects and repairs a state machine that differs from those of the other nodes.
//
// Raft repairs a wrong log, but not a state machine that has already applied wrong entries. Each node therefore compares hashes of
// its state with the other voters' at the same log index. If a majority agrees on another hash, package raftnode suspends the Raft
// group on this node: the node still votes and stores entries, but neither leads nor serves. This package then replaces the state
// with that of a node in the majority, and resumes the group when a later comparison agrees.
//
// A state that came from a leader's snapshot does not count until it is confirmed, because a diverged leader could otherwise create
// its own majority. Without a majority nothing is replaced, and an operator must choose.
package divergence

import (
	"context"
	"fmt"
	"maps"
	"math"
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
	// absentAfter is the number of comparisons in a row that a voter must miss to count as absent. One late response is not enough.
	absentAfter = 3
)

// DiffersEvent is the message that a node logs when it first sees that another voter has a different state.
const DiffersEvent = "the replicated state has diverged: another node's state differs from this node's"

// Replicas are the replicas on the local broker. rebuild.Rebuilder describes the methods.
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
	copies    []int32          // the voters whose state was an unconfirmed copy at the newest comparison; sorted
	missed    map[int32]int    // how many comparisons in a row each other voter has sent this leader no digests for
	undecided bool             // all voters' digests are known at an index, and no majority decides between them
	failure   error            // of the newest step of a repair
}

// report is the response of transport.MethodDigests.
type report struct {
	Version int           `json:"version"` // fsm.DigestVersion
	Groups  []groupReport `json:"groups"`
}

type groupReport struct {
	Diverged   bool             `json:"diverged,omitempty"`
	OnlyChosen bool             `json:"only_chosen,omitempty"` // see raftnode.Divergence
	Copied     bool             `json:"copied,omitempty"`      // see raftnode.Group.CopiedAt
	Samples    []digests.Sample `json:"samples,omitempty"`
}

// New returns a checker for a node that is not open yet. It does nothing until Run.
func New(self int32, n *raftnode.Node, replicas Replicas, log hclog.Logger) *Checker {
	c := &Checker{self: self, node: n, replicas: replicas, log: log.Named("divergence"), exports: exports{byCaller: make(map[exportKey]*export)}}
	for _, g := range n.Groups() {
		c.groups = append(c.groups, &group{Group: g, due: make(chan struct{}, 1), differing: make(map[int32]uint64)})
	}

	digestsCall.Handle(n, c.handleDigests)
	stateCall.HandleFrom(n, c.handleState)
	return c
}

// Run compares and repairs the state machines until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { c.compareLoop(ctx) })
	for _, g := range c.groups {
		wg.Go(func() { c.repairLoop(ctx, g) })
	}
	wg.Wait()
}

var digestsCall = peercall.NewMethod[peercall.None, report](transport.MethodDigests, "a request for digests")

func (c *Checker) handleDigests(context.Context, peercall.None) (report, error) {
	r := report{Version: fsm.DigestVersion}
	for _, g := range c.groups {
		samples := g.Digests()
		d := g.Divergence()
		r.Groups = append(r.Groups, groupReport{Samples: samples, Diverged: d != nil, OnlyChosen: d != nil && d.OnlyChosen, Copied: g.CopiedAt() > 0})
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

// ask returns the reports of the nodes that respond.
func (c *Checker) ask(ctx context.Context, nodes []int32) map[int32]report {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	reports, _ := peercall.AskAll(nodes, func(id int32) (report, error) {
		return digestsCall.Ask(ctx, c.node, id, peercall.None{})
	})
	maps.DeleteFunc(reports, func(_ int32, r report) bool { return len(r.Groups) != len(c.groups) })
	return reports
}

// compare compares one group's state with the other voters' states, and suspends the group if a majority has a different state.
func (c *Checker) compare(g *group, reports map[int32]report) {
	g.mu.Lock()
	defer g.mu.Unlock()

	copiedAt := g.CopiedAt()
	own := g.Digests()
	voters := g.Voters()
	maps.DeleteFunc(g.differing, func(id int32, _ uint64) bool { return !slices.Contains(voters, id) })
	results := c.comparePeers(g, own, raftnode.Without(voters, c.self), reports)

	g.verdict = judge(own, results.independent, slices.Contains(voters, c.self) && (copiedAt == 0 || results.chosenAgrees), len(voters))
	g.undecided = len(results.samples) == len(raftnode.Without(voters, c.self)) && isUndecided(own, results.samples, g.verdict)
	if copiedAt > 0 && slices.Contains(voters, c.self) {
		g.copies = append(g.copies, c.self)
	}
	slices.Sort(g.copies)

	switch v := g.verdict; {
	case len(v.against) > 0 && g.Divergence() == nil:
		g.failure = g.Suspend(fmt.Sprintf("at index %d its state differs from that of %s", v.index, status.NodeList(v.against)), 0)
	case copiedAt > 0 && (results.allAgreeAt >= copiedAt || v.confirms(copiedAt-1)):
		_ = g.ConfirmCopy(copiedAt) // a failed write stops the node
	}
	if g.Divergence() != nil {
		watch.Signal(g.due)
	}
}

// peerResults are the results of comparing one group's state with the other voters.
type peerResults struct {
	// samples has the samples of each voter that has responded and has not suspended the group.
	samples [][]digests.Sample
	// independent has the samples of the voters that count towards a majority. A voter whose state came from a snapshot does not
	// count, unless an operator has chosen that voter.
	independent map[int32][]digests.Sample
	// chosenAgrees says that this node has the state of the node that an operator has chosen.
	chosenAgrees bool
	// allAgreeAt is the lowest of the indexes at which the other voters have this node's state, or 0 if one of them does not. Voters
	// that are known to have diverged are ignored, unless all of them have.
	allAgreeAt uint64
}

// comparePeers compares this node's samples with those of the other voters. g.mu is held.
func (c *Checker) comparePeers(g *group, own []digests.Sample, others []int32, reports map[int32]report) peerResults {
	var chosen int32
	if d := g.Divergence(); d != nil {
		chosen = d.Source
	}

	results := peerResults{independent: make(map[int32][]digests.Sample), allAgreeAt: math.MaxUint64}
	missed := g.missed
	g.suspended = nil
	g.copies = nil
	g.missed = make(map[int32]int)
	for _, id := range others {
		r, responded := reports[id]
		// A new leader counts from zero, because a voter may be starting together with those that have elected it.
		if g.Leading.Get() != nil && (!responded || len(r.Groups[g.ID].Samples) == 0) {
			g.missed[id] = missed[id] + 1
		}
		if !responded || r.Version != fsm.DigestVersion { // keep the voter's previous result
			results.allAgreeAt = 0
			continue
		}

		theirs := r.Groups[g.ID]
		if theirs.Diverged { // a diverged voter does not count, and reports the problem itself
			delete(g.differing, id)
			g.suspended = append(g.suspended, id)
			if theirs.OnlyChosen || len(g.suspended) == len(others) {
				results.allAgreeAt = 0
			}
			continue
		}

		results.samples = append(results.samples, theirs.Samples)
		if theirs.Copied {
			g.copies = append(g.copies, id)
		}

		agreesAt := c.compareWith(g, id, own, theirs.Samples)
		results.allAgreeAt = min(results.allAgreeAt, agreesAt)
		results.chosenAgrees = results.chosenAgrees || id == chosen && agreesAt > 0
		if !theirs.Copied || id == chosen {
			results.independent[id] = theirs.Samples
		}
	}
	return results
}

// compareWith records whether another voter's state differs from this node's. It compares the digests at the newest index that both
// nodes have, and returns that index if they are equal, and otherwise 0. g.mu is held.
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
