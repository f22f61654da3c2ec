package coordinator

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// rebalance starts a join phase, or ends it if all members have joined.
func (c *Coordinator) rebalance(g *group) {
	if g.state != joining {
		c.startJoining(g)
	} else if !g.wasEmpty && g.allJoined() {
		c.endJoinPhase(g)
	}
}

func (g *group) allJoined() bool { return len(g.pendingIDs) == 0 && g.sums.joined == len(g.order) }

func (c *Coordinator) startJoining(g *group) {
	for _, m := range g.order {
		m.unsynced = false
		if g.state == assigning {
			m.assignment = nil
		}
		if m.sync != nil {
			m.respondToSync(kerr.RebalanceInProgress.Code)
			m.session.set(ms(m.SessionMs))
		}
	}
	g.syncTimer.stop()
	g.wasEmpty = g.state == empty
	g.state = joining
	switch {
	case g.wasEmpty && c.settings().InitialDelay <= 0:
		c.endJoinPhase(g)
	case g.wasEmpty: // more members are likely to join
		g.grew = false
		g.joinTimer.set(c.settings().InitialDelay)
		g.joinTimeLeft = g.rebalanceTimeout() - c.settings().InitialDelay
	case g.allJoined():
		c.endJoinPhase(g)
	default:
		g.joinTimer.set(g.rebalanceTimeout())
	}
}

// joinTimeout ends the join phase after its time. The first join phase is extended while
// members still join.
func (c *Coordinator) joinTimeout(g *group) {
	if g.state != joining {
		return
	}
	if g.wasEmpty && g.grew && g.joinTimeLeft > 0 {
		g.grew = false
		next := min(c.settings().InitialDelay, g.joinTimeLeft)
		g.joinTimeLeft -= next
		g.joinTimer.set(next)
		return
	}
	c.endJoinPhase(g)
}

// endJoinPhase removes the members that have not joined, except static ones, and commits
// the next generation.
func (c *Coordinator) endJoinPhase(g *group) {
	g.joinTimer.stop()
	for i := len(g.order) - 1; i >= 0; i-- {
		if m := g.order[i]; m.join == nil && m.Instance == "" {
			c.logRemoval(g, m.ID, "it did not join again within the rebalance timeout")
			g.remove(m)
		}
	}
	g.purgeRemoved()
	if !g.chooseLeader() {
		g.joinTimer.set(g.rebalanceTimeout()) // until the static members' sessions expire
		return
	}
	if g.generation == math.MaxInt32 { // the generation would overflow, and nobody could join
		g.state = empty
		return
	}
	roster := consumers.Roster{ProtocolType: g.protocolType, Protocol: g.choose(), Leader: g.leader}
	for _, m := range g.order {
		roster.Members = append(roster.Members, m.GroupMember)
	}
	next := consumers.BeginGeneration{Term: c.term, Group: g.name, Number: g.generation + 1, Roster: roster}
	c.propose(g, fsm.Binary(&next), func() {
		g.generation, g.protocol = next.Number, roster.Protocol
		c.generationBegan(g)
	})
}

// chooseLeader makes sure that the group leader is a member that has rejoined. It returns false if there are members but none
// has.
func (g *group) chooseLeader() bool {
	if len(g.order) == 0 || g.members[g.leader].join != nil {
		return true
	}
	for _, m := range g.order {
		if m.join != nil {
			g.leader = m.ID
			return true
		}
	}
	return false
}

// generationBegan sends the members their committed generation.
func (c *Coordinator) generationBegan(g *group) {
	if len(g.order) == 0 {
		g.state = empty
		return
	}
	g.state = assigning
	for _, m := range g.order {
		m.joined(g.joinResponse(m))
		m.session.set(ms(m.SessionMs))
		m.isNew, m.unsynced = false, true
	}
	g.syncTimer.set(g.rebalanceTimeout())
}

// dropUnsynced removes members that never fetched their assignment.
func (c *Coordinator) dropUnsynced(g *group) {
	if g.state != assigning && g.state != stable {
		return
	}
	dropped := false
	for i := len(g.order) - 1; i >= 0; i-- {
		if m := g.order[i]; m.unsynced {
			c.logRemoval(g, m.ID, "it did not fetch its assignment within the rebalance timeout")
			g.remove(m)
			dropped = true
		}
	}
	if dropped {
		g.purgeRemoved()
		c.startJoining(g)
	}
}

// sessionTimeout removes a member that has sent nothing for its session timeout. A member
// with a waiting request stays, unless it is new: a new one sends no heartbeats, and its
// connection may be gone.
func (c *Coordinator) sessionTimeout(g *group, id string) {
	m := g.members[id]
	if m == nil || !m.isNew && (m.join != nil || m.sync != nil) {
		return
	}
	c.logRemoval(g, id, sessionExpired)
	g.remove(m)
	g.purgeRemoved()
	if g.state != joining {
		c.startJoining(g)
	} else if g.allJoined() {
		c.endJoinPhase(g)
	}
}

const sessionExpired = "no heartbeat within the session timeout"

// newMemberTimeout is how long a new member's first JoinGroup may wait. If the member is still alive, it retries.
const newMemberTimeout = 5 * time.Minute
