package monitor

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

const (
	// announceEvery is the interval of announcements (heartbeats with the node's state). A change is sent at once.
	announceEvery = 250 * time.Millisecond
	// announcementTTL is how long an announcement is valid. If a leader's last announcement is
	// older, clients are told that there is no leader.
	announcementTTL = 1500 * time.Millisecond
	// After each pass over all partitions the loop sleeps pauseFactor times the pass's duration, at most maxPause.
	pauseFactor = 4
	maxPause    = 200 * time.Millisecond
)

// maxBoundTopics bounds the topics whose ids an announcement lists.
const maxBoundTopics = 4

// maxFormerTopics bounds the topics of an earlier cluster that an announcement lists.
const maxFormerTopics = 100

// maxRebuilds bounds the rebuilds that an announcement lists.
const maxRebuilds = 8

func (c *Monitor) ownAnnouncement() *Announcement {
	a := &Announcement{Node: c.cfg.Self, Process: c.own.process, Number: c.own.number.Add(1), Incarnation: c.node.Incarnation(), Version: c.cfg.Version,
		Stopping: c.own.stopping.Load(), Problem: c.node.Problem(), RejectedPeers: c.node.RejectedPeers(), Broker: c.ownBroker(), FeatureLevel: fsm.FeatureLevel - c.cfg.UnknownLevels}
	for _, g := range c.node.Groups() {
		a.Groups = append(a.Groups, c.ownGroupReport(g))
	}
	if c.cfg.Recovery != nil {
		r := c.cfg.Recovery()
		a.Recovery = &r
	}
	a.Findings = c.ownFindings()
	a.Host, a.Keeping, a.Settings = c.own.host, c.cfg.Keeping, c.cfg.Settings
	if c.cfg.Reports != nil {
		c.cfg.Reports(a)
	}
	c.addClock(a)
	a.Place, a.Moved = c.node.Place()
	if former := c.own.formerTopics.Load(); former != nil {
		a.FormerTopics = (*former)[:min(maxFormerTopics, len(*former))]
	}
	a.Broker.Topics = c.applier.BoundTopics(maxBoundTopics)
	announced := c.Announcements()
	announced[c.cfg.Self] = a // the store has none before the first announcement and after a suspension
	if a.Problem == "" {
		a.Problem = c.outdatedProblem(announced)
	}
	a.Hears, a.Misses = slices.Sorted(maps.Keys(announced)), c.missedPeers(announced)
	rebuilds := c.changes.Rebuilds()
	a.Rebuilds = rebuilds[:min(maxRebuilds, len(rebuilds))]
	return a
}

func (c *Monitor) ownFindings() (f Findings) {
	collect := func(sources []func() (problems, warnings []string)) (all []string) {
		for _, find := range sources {
			problems, warnings := find()
			all, f.Warnings = append(all, problems...), append(f.Warnings, warnings...)
		}
		return all
	}

	others, limits := collect(c.cfg.Findings), collect(c.cfg.Limits)
	f.Problems, f.Limits = append(others, limits...), limits
	return f
}

func (c *Monitor) ownGroupReport(g *raftnode.Group) GroupReport {
	rep := GroupReport{Group: g.ID, Role: "none", AppliedIndex: g.Log().Applied().Get(), Missing: &MissingReport{All: true}}
	r := g.Raft()
	if r == nil {
		return rep
	}
	if c.Away(g) {
		rep.Role = RoleAway
		return rep
	}
	rep.Role, rep.Term, rep.CommitIndex = roleName(r.State()), r.CurrentTerm(), r.CommitIndex()
	st := c.applier.Status(g.ID)
	// Not the checkpoint's index: a leader's snapshot moves that beyond what the broker has.
	rep.BrokerIndex, rep.DurableIndex = st.BrokerApplied, st.DurableIndex
	rep.LagReport = LagReport{LagBytes: g.LogBytes(rep.BrokerIndex, rep.AppliedIndex), LagSeconds: c.lagSeconds(g.ID, rep.BrokerIndex, rep.AppliedIndex),
		QueuedBytes: st.QueuedBytes, QueuedBatches: st.QueuedBatches}
	rep.addOffline(st.Offline, c.cfg.Broker())
	rep.WrittenOff = c.countWrittenOff(g, st.Offline)
	l := g.Leading.Get()
	if delay := g.BrokerDelay(); l != nil && delay >= fitness.Late {
		rep.LagSeconds = max(rep.LagSeconds, delay.Seconds())
	}
	rep.Pace = c.ownPace(&rep, l != nil)
	rep.Missing = c.ownMissing(&rep, l != nil, &st)
	rep.Log.Room, rep.Log.Floor, rep.Log.Spool = new(g.LogRoom()), c.ownFloor(g), st.Spool
	if l == nil {
		return rep
	}
	rep.Leading, rep.Term = true, l.Term
	rep.Log.FullFollowers = g.FullFollowers()
	rep.NotReady = c.ownNotReady(g, l)
	rep.Creating = c.ownCreating(g, rep.NotReady, &rep)
	rep.ReconciledIndex = c.changes.ReconciledIndex(g.ID)
	rep.Servers = make(map[int32]bool)
	for _, s := range g.Servers() {
		rep.Servers[s.Node] = rep.Servers[s.Node] || s.Voter
	}
	return rep
}

// announceLoop announces this node to the others at every change, and regularly.
func (c *Monitor) announceLoop(ctx context.Context) {
	t := time.NewTicker(announceEvery)
	defer t.Stop()
	for {
		begin := time.Now()
		c.sendAnnouncement()
		if !pauseAfter(ctx, begin) {
			return
		}
		select {
		case <-c.own.announceDue:
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// pauseAfter sleeps pauseFactor times the time since begin. That caps the loop's CPU share when there are very many
// partitions. A small cluster never sleeps.
func pauseAfter(ctx context.Context, begin time.Time) bool {
	took := time.Since(begin)
	if took < time.Millisecond {
		return ctx.Err() == nil
	}
	return watch.Pause(ctx, min(pauseFactor*took, maxPause))
}

// sendAnnouncement stores this node's announcement and passes it to the senders.
func (c *Monitor) sendAnnouncement() {
	c.moveFloors()
	a := c.ownAnnouncement()
	raw, err := json.Marshal(a)
	if err != nil {
		c.log.Error("cannot encode an announcement", "error", err)
		return
	}
	c.store.add(a)
	c.noteLeadersApplied(a)
	c.noteFollowers()
	for _, box := range c.peerOutboxes() {
		select {
		case <-box.pending: // drop an older one that was not sent yet
		default:
		}
		box.pending <- raw // never blocks: the capacity is 1, and only this goroutine fills it
	}
	c.refreshView()
}

// outbox holds the next announcement for one peer.
type outbox struct {
	pending chan []byte // capacity 1
	stop    context.CancelFunc
}

// peerOutboxes returns an outbox for every peer, each with a running sender.
func (c *Monitor) peerOutboxes() map[int32]*outbox {
	peers := c.node.Peers()
	for id, box := range c.own.outboxes {
		if !slices.Contains(peers, id) {
			box.stop()
			delete(c.own.outboxes, id)
		}
	}
	for _, id := range peers {
		if id == c.cfg.Self || c.own.outboxes[id] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(c.ctx)
		box := &outbox{make(chan []byte, 1), cancel}
		c.own.outboxes[id] = box
		c.wg.Go(func() { c.send(ctx, id, box.pending) })
	}
	return c.own.outboxes
}

// send delivers announcements to one peer, only the newest.
func (c *Monitor) send(ctx context.Context, peer int32, mail <-chan []byte) {
	for {
		select {
		case raw := <-mail:
			call, cancel := context.WithTimeout(ctx, announcementTTL)
			asked := time.Now()
			response, err := c.node.Call(call, peer, transport.MethodAnnounce, raw)
			if err == nil {
				err = c.takeRelayed(peer, asked, response)
			}
			if err != nil {
				c.log.Trace("an announcement was not delivered", "node", peer, "error", err)
			}
			cancel()
		case <-ctx.Done():
			return
		}
	}
}

// handleAnnouncement serves transport.MethodAnnounce.
func (c *Monitor) handleAnnouncement(_ context.Context, from transport.Hello, payload []byte) ([]byte, error) {
	a, err := ParseAnnouncement(payload, from.NodeID, len(c.node.Groups()))
	if err != nil {
		return nil, err
	}
	a.noted.applied = c.appliedIndexes()
	fresh := c.store.add(a)
	if why := c.store.duplicate(a.Node); why != "" {
		c.node.KeepOut(a.Node, why)
	}
	if fresh {
		c.node.NoteRole(a.Node, a.IsWitness())
		c.tellIfOutdated(a)
		c.noteLeadersApplied(a)
		c.noteFollowers()
		c.refreshView()
	}
	return c.relay(a)
}

// noteLeadersApplied passes the current leaders' applied indexes to the applier. A deposed leader's index may be stale, so the
// local Raft must agree on leader and term.
func (c *Monitor) noteLeadersApplied(a *Announcement) {
	for _, rep := range a.Groups {
		g := c.node.Group(rep.Group)
		r := g.Raft()
		if rep.Leading && r != nil && g.Leader.Get() == a.Node && r.CurrentTerm() == rep.Term {
			c.applier.NoteLeaderApplied(rep.Group, rep.AppliedIndex)
		}
	}
}
