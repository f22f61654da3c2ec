package monitor

import (
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/replicastate"
)

// maxBoundTopics bounds the topics whose ids an announcement lists.
const maxBoundTopics = 4

// maxFormerTopics bounds the topics of an earlier cluster that an announcement lists.
const maxFormerTopics = 100

// maxRebuilds bounds the rebuilds that an announcement lists.
const maxRebuilds = 8

func (m *Monitor) ownAnnouncement() *announce.Announcement {
	a := &announce.Announcement{Node: m.cfg.Self, Process: m.own.process, Number: m.own.number.Add(1), Incarnation: m.node.Incarnation(), Version: m.cfg.Version,
		Stopping: m.own.stopping.Load(), Broker: m.ownBroker(), FeatureLevel: fsm.FeatureLevel - m.cfg.UnknownLevels}
	a.SetReason(m.node.Problem())
	a.SetRejections(m.node.RejectedPeers())
	for _, g := range m.node.Groups() {
		a.Groups = append(a.Groups, m.ownGroupReport(g))
	}
	if m.cfg.Recovery != nil {
		r := m.cfg.Recovery()
		a.Recovery = &r
		a.MissingKeys = announce.MissingKeysOf(a.Node, r.Scrub.AllKeyConflicts)
	}
	a.Findings = m.ownFindings()
	a.Host = m.own.host
	a.RetentionSettings = m.ownRetention()
	a.Settings = m.cfg.Settings
	if m.cfg.Reports != nil {
		m.cfg.Reports(a)
	}
	a.HeardExchanges = announce.ExchangingNodes(m.LastAnnouncements())
	m.addClock(a)
	m.addCommitPace(a)
	a.Place, a.Moved = m.node.Place()
	former := m.own.formerTopics.Get()
	a.FormerTopics = former[:min(maxFormerTopics, len(former))]
	a.Broker.Topics = m.applier.BoundTopics(maxBoundTopics)
	announced := m.Announcements()
	announced[m.cfg.Self] = a // the store has none before the first announcement and after a suspension
	m.addLosses(a, announced)
	a.Hears = slices.Sorted(maps.Keys(announced))
	a.Misses = m.missedPeers(announced)
	rebuilds := m.changes.Rebuilds()
	a.Rebuilds = rebuilds[:min(maxRebuilds, len(rebuilds))]
	a.AddressTo(m.node.FeatureLevel())
	return a
}

func (m *Monitor) ownGroupReport(g *raftnode.Group) announce.GroupReport {
	rep := announce.GroupReport{Group: g.ID, Role: announce.RoleNone, AppliedIndex: g.Log().Applied().Get()}
	r := g.Raft()
	if r == nil {
		return rep
	}
	if m.Away(g) {
		rep.Role = announce.RoleAway
		return rep
	}

	rep.Role = roleName(r.State())
	rep.Term = r.CurrentTerm()
	rep.CommitIndex = r.CommitIndex()
	l := g.Leading.Get()
	due := m.noteDue(g, &rep, l != nil) // first, so that the applier's status is not older than what it is measured against
	st := m.applier.Status(g.ID)
	m.addTable(g, &rep, &st, due)

	// Not the checkpoint's index: a leader's snapshot moves that beyond what the broker has.
	rep.BrokerIndex = st.BrokerApplied
	rep.DurableIndex = st.DurableIndex
	rep.LagReport = announce.LagReport{LagBytes: g.LogBytes(rep.BrokerIndex, rep.AppliedIndex), LagSeconds: m.lagSeconds(g.ID, rep.BrokerIndex, rep.AppliedIndex),
		QueuedBytes: st.QueuedBytes, QueuedBatches: st.QueuedBatches, GapOffsets: st.GapOffsets}
	if delay := g.BrokerDelay(); l != nil && delay >= fitness.Late {
		rep.LagSeconds = max(rep.LagSeconds, delay.Seconds())
	}
	if due != allDue && rep.Table.Others != replicastate.Unknown {
		rep.CatchUpSeconds = m.own.dueIndexes[g.ID].pace.secondsLeft(time.Now(), lagSum(&st, rep.AppliedIndex, due))
	}

	rep.Pace = m.ownPace(&rep, st.Offline)
	rep.Throttled = m.ownThrottled(&rep, l != nil, st.Backlogs)
	rep.Log.Room = new(g.LogRoom())
	rep.Log.Floor = m.ownFloor(g)
	rep.Log.Spool = st.Spool
	if l != nil {
		m.addLeadership(g, l, &rep)
	}
	return rep
}

func (m *Monitor) addLeadership(g *raftnode.Group, l *raftnode.Leadership, rep *announce.GroupReport) {
	rep.Leading = true
	rep.Term = l.Term
	rep.Log.FullFollowers = g.FullFollowers()
	rep.Table.Unserved, rep.Table.Creating = m.Unserved(g, l, &rep.Table)
	rep.ReconciledIndex = m.changes.ReconciledIndex(g.ID)

	rep.Servers = make(map[int32]bool)
	for _, s := range g.Servers() {
		rep.Servers[s.Node] = rep.Servers[s.Node] || s.Voter
	}
}

// ownBroker reports on the local broker, and compares it with what the catalog requires.
func (m *Monitor) ownBroker() announce.BrokerReport {
	b := m.cfg.Broker()
	b.MissingAuthorizer = b.Authorizer != nil && !*b.Authorizer && m.node.Authorizer() == fsm.AuthorizerRequired
	return b
}

// BrokerServes reports whether the local broker can serve clients. Any goroutine.
func (m *Monitor) BrokerServes() bool { return m.ownBroker().ServesClients() }

func (m *Monitor) ownFindings() (f announce.Findings) {
	for _, find := range m.cfg.Findings {
		f.All = append(f.All, find()...)
	}
	f.All = append(f.All, m.own.unreached.Get()...)
	return f
}
