package controller

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
)

// A leader transfers its leadership when its broker is down, when it is slow, when its clock is wrong, or when its node is
// stopping or drained (lockstep drain). It also returns a group to the preferred leader once that node is healthy and has caught
// up. The preferred leader of Raft group g is the g-th node with a broker, which spreads the leaders. Package fitness picks the
// successor.

const (
	balanceEvery = 250 * time.Millisecond
	// minTransferInterval is the minimum time between transfers of a group. It limits flapping while no node is healthy.
	minTransferInterval = 2 * time.Second
	// minTransferTimeout is the shortest timeout of a leadership transfer. electionStepTimeout extends it.
	minTransferTimeout = 3 * time.Second
)

// balancer transfers the leadership of Raft groups that another node should lead.
type balancer struct {
	links
	contacts contacts
	// stopping is set when TransferAllLeadership has finished, so that balanceLoop does not compete with its transfers. A
	// transfer or an election that was under way can still make this node a leader, and balanceLoop then passes the group on.
	stopping atomic.Bool
}

func (b *balancer) balanceLoop(ctx context.Context) {
	healthySince := make(map[int32]time.Time)
	moved := make(map[uint32]time.Time)
	for range watch.Each(ctx, time.Tick(balanceEvery)) {
		b.noteHealthy(healthySince)
		b.contacts.note(b.cfg.Self, b.view.Known(), time.Now())
		b.balance(ctx, healthySince, moved)
	}
}

// transfer is a leadership transfer that a leader has decided on. The field to is 0 if no transfer is needed.
type transfer struct {
	to          int32
	why         string // in the past tense, because the history of leader changes shows it later
	leaderUnfit bool   // the node then backs off before it leads again
}

func planned(to int32, why string) transfer   { return transfer{to: to, why: why} }
func unplanned(to int32, why string) transfer { return transfer{to: to, why: why, leaderUnfit: true} }

// balance starts the leadership transfers that are due. moved records when each group's last attempt ended.
func (b *balancer) balance(ctx context.Context, healthySince map[int32]time.Time, moved map[uint32]time.Time) {
	due := make(map[*raftnode.Group]transfer)
	for _, g := range b.node.Groups() {
		l := g.Leading.Get()
		if l == nil || time.Since(moved[g.ID]) < minTransferInterval && !b.stopping.Load() {
			continue
		}
		if t := b.transferTarget(g, l, healthySince); t.to != 0 {
			due[g] = t
		}
	}

	b.runTransfers(ctx, due)
	for g := range due {
		moved[g.ID] = time.Now()
	}
}

// runTransfers runs the transfers in parallel, because on slow disks each transfer takes seconds.
func (b *balancer) runTransfers(ctx context.Context, due map[*raftnode.Group]transfer) {
	var wg sync.WaitGroup
	for g, t := range due {
		wg.Go(func() {
			if err := b.runTransfer(ctx, g, t); err != nil {
				b.log.Warn("the leadership transfer failed", "group", g.ID, "to", t.to, "why", t.why, "error", err)
			}
		})
	}
	wg.Wait()
}

func (b *balancer) runTransfer(ctx context.Context, g *raftnode.Group, t transfer) error {
	ctx, cancel := context.WithTimeout(ctx, b.electionStepTimeout(g, minTransferTimeout))
	defer cancel()

	if t.leaderUnfit {
		return g.TransferUnplanned(ctx, t.to, t.why)
	}
	return g.Transfer(ctx, t.to, t.why)
}

// noteHealthy records since when each node and its broker have been up.
func (b *balancer) noteHealthy(since map[int32]time.Time) {
	announced := b.view.Announcements()
	for _, id := range b.node.Peers() {
		if !announce.Serves(announced[id]) {
			delete(since, id)
		} else if _, ok := since[id]; !ok {
			since[id] = time.Now()
		}
	}
}

// transferTarget returns which node should take over the group's leadership, and why.
func (b *balancer) transferTarget(g *raftnode.Group, l *raftnode.Leadership, healthySince map[int32]time.Time) transfer {
	announced := b.view.Announcements()
	s := b.succession(g, announced, healthySince)
	self := "node " + itoa(b.cfg.Self)
	if b.stopping.Load() {
		return planned(s.best(fitness.Leave), self+" was stopping")
	}
	if b.leaving() {
		return planned(s.best(fitness.Leave), self+" was leaving the cluster")
	}
	own := b.cfg.Broker()
	mine := announced[b.cfg.Self]
	if !own.Up && time.Since(own.Since) > b.cfg.UnreachableAfter {
		return unplanned(s.best(fitness.Leave), "the broker of "+self+" was unreachable")
	}
	if why := whyWithoutClients(self, mine); why != "" {
		return planned(s.best(fitness.Leave), why)
	}
	if b.isDrained(b.cfg.Self) {
		if to := s.best(fitness.Drain); to != 0 {
			return planned(to, self+" was drained")
		}
	}
	if mine != nil && mine.Clock.Wrong {
		if to := s.best(fitness.RightClock); to != 0 {
			return unplanned(to, "the clock of "+self+" was "+fitness.AheadOrBehind(mine.Clock.Off()))
		}
	}
	if to := s.best(fitness.Faster); to != 0 {
		return unplanned(to, whySlow(self, s.own, mine))
	}
	if own.Up && s.own.Incomplete > 0 {
		if rep := &mine.Groups[g.ID]; rep.Table.Any(replicastate.Quarantined) {
			return unplanned(s.best(fitness.MoreCompleteReplicas), self+" had quarantined "+firstQuarantine(rep))
		}
		return planned(s.best(fitness.MoreCompleteReplicas), fmt.Sprintf("%s had no healthy replica of %d partitions of the Raft group", self, s.own.Incomplete))
	}
	if place := b.node.Placements()[g.ID]; !place.Includes(b.cfg.Self) {
		return planned(s.among(place.Includes).best(fitness.Move), self+" was leaving the Raft group")
	}
	if to := b.betterConnected(g); to != 0 {
		return unplanned(to, "node "+itoa(to)+" reached more nodes than node "+itoa(b.cfg.Self))
	}
	preferred := b.preferredLeader(g)
	delay := b.rebalanceDelay(g, l)
	if preferred == b.cfg.Self || time.Since(l.Since) < delay || b.contacts.isWorseConnected(preferred, b.cfg.Self, delay) {
		return transfer{}
	}
	since, ok := healthySince[preferred]
	if !ok || time.Since(since) < delay || s.among(func(id int32) bool { return id == preferred }).best(fitness.Preferred) == 0 {
		return transfer{}
	}
	return planned(preferred, "node "+itoa(preferred)+" was the preferred leader and was healthy")
}

func firstQuarantine(rep *announce.GroupReport) string {
	if named := rep.Quarantines(); len(named) > 0 {
		return named[0]
	}
	return "a partition"
}

// byOperator is the reason for the transfers of lockstep transfer.
const byOperator = "an operator asked for it"

// rebalanceDelay is 0 for a group without partitions, because no client is disturbed, unless an operator has chosen its leader.
func (b *balancer) rebalanceDelay(g *raftnode.Group, l *raftnode.Leadership) time.Duration {
	isEmpty := false
	g.Read(func(s *fsm.Group) { isEmpty = len(s.Partitions) == 0 })
	isChosen := func(c raftnode.LeaderChange) bool {
		return c.Group == g.ID && c.Term == l.Term && strings.HasSuffix(c.Why, byOperator)
	}
	if isEmpty && !slices.ContainsFunc(b.node.LeaderChanges(), isChosen) {
		return 0
	}
	return b.cfg.RebalanceDelay
}

// whyWithoutClients explains why a node cannot serve clients although its broker is up. It returns "" if the node can.
func whyWithoutClients(self string, mine *announce.Announcement) string {
	switch {
	case mine == nil:
	case mine.Broker.MissingAuthorizer:
		return "the broker of " + self + " had no authorizer"
	case mine.MissingAddress():
		return self + " did not hold its floating address"
	}
	return ""
}

// whySlow describes which part of the leader delays producers: its broker, its disk, or replication to a majority.
func whySlow(self string, l fitness.Leader, mine *announce.Announcement) string {
	switch {
	case l.BrokerIsSlow() && l.Lag >= l.Commit:
		return fmt.Sprintf("the broker of %s was slow: it lagged by %.1f s", self, l.Lag.Seconds())
	case mine.Sync != nil && mine.Sync.Slow:
		return fmt.Sprintf("the disk of %s was slow: a write took %s", self, mine.Sync.Usual())
	}
	return fmt.Sprintf("%s was slow to reach a majority: a commit took %s", self, l.Commit.Round(time.Millisecond))
}

func (b *balancer) leaving() bool {
	_, nodes := b.node.CatalogNodes()
	n := nodes[b.cfg.Self]
	return n != nil && n.State == fsm.NodeLeaving
}

// preferredLeader returns the node that leads the group when all nodes are healthy, 0 if no node can.
func (b *balancer) preferredLeader(g *raftnode.Group) int32 {
	ids := b.onlyPlaced(g.ID, b.node.Remaining(b.node.WithBroker(g.Voters())))
	if len(ids) == 0 {
		return 0
	}
	return ids[int(g.ID)%len(ids)]
}

// TransferAllLeadership transfers every group that this node leads to a healthy node, before the node stops.
func (b *balancer) TransferAllLeadership(ctx context.Context) {
	b.view.AnnounceStop()

	due := make(map[*raftnode.Group]transfer)
	for _, g := range b.node.Groups() {
		if r := g.Raft(); r == nil || r.State() != raft.Leader {
			continue
		}
		announced := b.view.Announcements()
		to := b.bestFollower(g, announced)
		if to == 0 {
			b.log.Warn("no other node is healthy: the Raft group must elect a leader", "group", g.ID)
			continue
		}
		due[g] = planned(to, "node "+itoa(b.cfg.Self)+" was stopping")
	}

	b.runTransfers(ctx, due)
	b.stopping.Store(true)
	b.view.Announce()
}

// onlyPlaced filters ids to the nodes that the group is assigned to. If none is left, it returns ids unchanged.
func (b *balancer) onlyPlaced(group uint32, ids []int32) []int32 {
	p := b.node.Placements()[group]
	out := slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return !p.Includes(id) })
	if len(out) == 0 {
		return ids
	}
	return out
}
