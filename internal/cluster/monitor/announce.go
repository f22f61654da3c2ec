package monitor

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"lockstep/fsm"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

const (
	// announceEvery is the interval of announcements. A change is sent at once.
	announceEvery = 250 * time.Millisecond
	// announcementTTL is how long an announcement is valid. If a leader's last announcement is
	// older, clients are told that there is no leader.
	announcementTTL = 1500 * time.Millisecond
	// After each pass over all partitions the loop sleeps pauseFactor times the pass's duration, at most maxPause.
	pauseFactor = 4
	maxPause    = 200 * time.Millisecond
)

// An announcement about changed partitions has a cost, which grows with the partitions that it lists. A few changes are thus
// announced at once, and those of hundreds of partitions share eight announcements a second.
const (
	costPerSecond = 800
	leastCost     = 4
	highestCost   = 100
)

// maxBoundTopics bounds the topics whose ids an announcement lists.
const maxBoundTopics = 4

// maxFormerTopics bounds the topics of an earlier cluster that an announcement lists.
const maxFormerTopics = 100

// maxRebuilds bounds the rebuilds that an announcement lists.
const maxRebuilds = 8

func (m *Monitor) ownAnnouncement() *Announcement {
	a := &Announcement{Node: m.cfg.Self, Process: m.own.process, Number: m.own.number.Add(1), Incarnation: m.node.Incarnation(), Version: m.cfg.Version,
		Stopping: m.own.stopping.Load(), Broker: m.ownBroker(), FeatureLevel: fsm.FeatureLevel - m.cfg.UnknownLevels}
	a.setReason(m.node.Problem())
	a.setRejections(m.node.RejectedPeers())
	for _, g := range m.node.Groups() {
		a.Groups = append(a.Groups, m.ownGroupReport(g))
	}
	if m.cfg.Recovery != nil {
		r := m.cfg.Recovery()
		a.Recovery = &r
	}
	a.Findings = m.ownFindings()
	a.Host, a.RetentionSettings, a.Settings = m.own.host, m.ownRetention(), m.cfg.Settings
	if m.cfg.Reports != nil {
		m.cfg.Reports(a)
	}
	a.HeardExchanges = heardExchanges(m.LastAnnouncements())
	m.addClock(a)
	m.addCommitPace(a)
	a.Place, a.Moved = m.node.Place()
	former := m.own.formerTopics.Get()
	a.FormerTopics = former[:min(maxFormerTopics, len(former))]
	a.Broker.Topics = m.applier.BoundTopics(maxBoundTopics)
	announced := m.Announcements()
	announced[m.cfg.Self] = a // the store has none before the first announcement and after a suspension
	m.addLosses(a, announced)
	a.Hears, a.Misses = slices.Sorted(maps.Keys(announced)), m.missedPeers(announced)
	rebuilds := m.changes.Rebuilds()
	a.Rebuilds = rebuilds[:min(maxRebuilds, len(rebuilds))]
	return a
}

func (m *Monitor) ownGroupReport(g *raftnode.Group) GroupReport {
	rep := GroupReport{Group: g.ID, Role: "none", AppliedIndex: g.Log().Applied().Get(), Missing: &MissingReport{All: true}}
	r := g.Raft()
	if r == nil {
		return rep
	}
	if m.Away(g) {
		rep.Role = RoleAway
		return rep
	}
	rep.Role, rep.Term, rep.CommitIndex = roleName(r.State()), r.CurrentTerm(), r.CommitIndex()
	st := m.applier.Status(g.ID)
	// Not the checkpoint's index: a leader's snapshot moves that beyond what the broker has.
	rep.BrokerIndex, rep.DurableIndex = st.BrokerApplied, st.DurableIndex
	rep.LagReport = LagReport{LagBytes: g.LogBytes(rep.BrokerIndex, rep.AppliedIndex), LagSeconds: m.lagSeconds(g.ID, rep.BrokerIndex, rep.AppliedIndex),
		QueuedBytes: st.QueuedBytes, QueuedBatches: st.QueuedBatches, GapOffsets: st.GapOffsets}
	rep.addOffline(st.Offline, m.cfg.Broker())
	rep.WrittenOff = m.countWrittenOff(g, st.Offline)
	l := g.Leading.Get()
	if delay := g.BrokerDelay(); l != nil && delay >= fitness.Late {
		rep.LagSeconds = max(rep.LagSeconds, delay.Seconds())
	}
	rep.Pace = m.ownPace(&rep)
	rep.Missing = m.ownMissing(&rep, l != nil, &st)
	rep.Throttled = m.ownThrottled(&rep, l != nil, st.Backlogs)
	rep.Log.Room, rep.Log.Floor, rep.Log.Spool = new(g.LogRoom()), m.ownFloor(g), st.Spool
	if g.Log().Suspended().Get() {
		rep.suspend(g)
	}
	if l == nil {
		return rep
	}
	rep.Leading, rep.Term = true, l.Term
	rep.Log.FullFollowers = g.FullFollowers()
	rep.NotReady = m.ownNotReady(g, l)
	rep.Creating = m.ownCreating(g, rep.NotReady, &rep)
	rep.ReconciledIndex = m.changes.ReconciledIndex(g.ID)
	rep.Servers = make(map[int32]bool)
	for _, s := range g.Servers() {
		rep.Servers[s.Node] = rep.Servers[s.Node] || s.Voter
	}
	return rep
}

// announceLoop announces this node to the others at every change, and regularly.
func (m *Monitor) announceLoop(ctx context.Context) {
	t := time.NewTicker(announceEvery)
	defer t.Stop()
	for {
		begin := time.Now()
		m.sendAnnouncement()
		if !pauseAfter(ctx, begin) {
			return
		}
		select {
		case <-m.own.announceDue:
			t.Reset(announceEvery)
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// notePartitions asks for an announcement because the state of a partition has changed. Any goroutine.
func (m *Monitor) notePartitions() { watch.Signal(m.own.partitionsDue) }

// announcePartitions lets the changes of many partitions share announcements, each of which makes every node build a view.
func (m *Monitor) announcePartitions(ctx context.Context) {
	pace := rate.NewLimiter(costPerSecond, 2*highestCost)
	for range watch.Each(ctx, m.own.partitionsDue) {
		if pace.WaitN(ctx, costOf(m.Announcements()[m.cfg.Self])) == nil {
			m.Announce()
		}
	}
}

// costOf estimates the cost of the next announcement from the last one, which may be nil.
func costOf(last *Announcement) int {
	cost := leastCost
	if last == nil {
		return cost
	}
	for i := range last.Groups {
		cost += len(last.Groups[i].Offline) + len(last.Groups[i].NotReady)
	}
	return min(cost, highestCost)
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
func (m *Monitor) sendAnnouncement() {
	m.moveFloors()
	a := m.ownAnnouncement()
	raw, err := json.Marshal(a)
	if err != nil {
		m.log.Error("cannot encode an announcement", "error", err)
		return
	}
	m.store.add(a)
	m.noteLeadersApplied(a)
	m.noteFollowers()
	for _, box := range m.peerOutboxes() {
		select {
		case <-box.pending: // drop an older one that was not sent yet
		default:
		}
		box.pending <- raw // never blocks: the capacity is 1, and only this goroutine fills it
	}
	m.refreshView()
}

// outbox holds the next announcement for one peer.
type outbox struct {
	pending chan []byte // capacity 1
	stop    context.CancelFunc
}

// peerOutboxes returns an outbox for every peer, each with a running sender.
func (m *Monitor) peerOutboxes() map[int32]*outbox {
	peers := m.node.Peers()
	for id, box := range m.own.outboxes {
		if !slices.Contains(peers, id) {
			box.stop()
			delete(m.own.outboxes, id)
		}
	}
	for _, id := range peers {
		if id == m.cfg.Self || m.own.outboxes[id] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(m.ctx)
		box := &outbox{make(chan []byte, 1), cancel}
		m.own.outboxes[id] = box
		m.wg.Go(func() { m.send(ctx, id, box.pending) })
	}
	return m.own.outboxes
}

// send delivers announcements to one peer, only the newest.
func (m *Monitor) send(ctx context.Context, peer int32, mail <-chan []byte) {
	for raw := range watch.Each(ctx, mail) {
		call, cancel := context.WithTimeout(ctx, announcementTTL)
		asked := time.Now()
		response, err := m.node.Call(call, peer, transport.MethodAnnounce, raw)
		if err == nil {
			m.own.roundTrips.note(peer, time.Now(), time.Since(asked))
			err = m.takeRelayed(peer, asked, response)
		}
		if err != nil {
			m.log.Trace("an announcement was not delivered", "node", peer, "error", err)
		}
		cancel()
	}
}

// handleAnnouncement serves transport.MethodAnnounce.
func (m *Monitor) handleAnnouncement(_ context.Context, from transport.Hello, payload []byte) ([]byte, error) {
	a, err := ParseAnnouncement(payload, from.NodeID, len(m.node.Groups()))
	if err != nil {
		return nil, err
	}
	a.noted.applied = m.appliedIndexes()
	fresh := m.store.add(a)
	if why := m.store.duplicate(a.Node); why != "" {
		m.node.Fence(a.Node, why)
	}
	if fresh {
		m.node.NoteRole(a.Node, a.IsWitness())
		m.noteLeadersApplied(a)
		m.noteFollowers()
		m.refreshView()
	}
	return m.relay(a)
}

// noteLeadersApplied passes the current leaders' applied indexes to the applier. A deposed leader's index may be stale, so the
// local Raft must agree on leader and term.
func (m *Monitor) noteLeadersApplied(a *Announcement) {
	for _, rep := range a.Groups {
		g := m.node.Group(rep.Group)
		r := g.Raft()
		if rep.Leading && r != nil && g.Leader.Get() == a.Node && r.CurrentTerm() == rep.Term {
			m.applier.NoteLeaderApplied(rep.Group, rep.AppliedIndex)
		}
	}
}
