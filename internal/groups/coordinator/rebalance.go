package coordinator

import (
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// rebalance moves the group to preparingRebalance. If it is in that state and all members have rejoined, the join phase ends.
func (c *Coordinator) rebalance(g *group) {
	if g.state != preparingRebalance {
		c.prepareRebalance(g)
	} else if !g.initialRebalance && g.allJoined() {
		c.completeJoinPhase(g)
	}
}

func (g *group) allJoined() bool {
	return len(g.pendingIDs) == 0 && g.totals.awaitingJoin == len(g.memberList)
}

func (c *Coordinator) prepareRebalance(g *group) {
	for _, m := range g.memberList {
		m.pendingSync = false
		if g.state == completingRebalance {
			m.assignment = nil
		}
		if m.awaitingSync != nil {
			m.failSync(kerr.RebalanceInProgress.Code)
			m.sessionTimer.set(ms(m.SessionMs))
		}
	}
	g.syncTimer.stop()
	g.initialRebalance = g.state == empty
	g.state = preparingRebalance
	switch {
	case g.initialRebalance && c.settings().InitialDelay <= 0:
		c.completeJoinPhase(g)
	case g.initialRebalance: // more members are likely to join
		g.newMemberAdded = false
		g.joinTimer.set(c.settings().InitialDelay)
		g.joinTimeLeft = g.rebalanceTimeout() - c.settings().InitialDelay
	case g.allJoined():
		c.completeJoinPhase(g)
	default:
		g.joinTimer.set(g.rebalanceTimeout())
	}
}

// joinTimeout ends the join phase when joinTimer expires. The initial rebalance is extended while new members keep arriving.
func (c *Coordinator) joinTimeout(g *group) {
	if g.state != preparingRebalance {
		return
	}
	if g.initialRebalance && g.newMemberAdded && g.joinTimeLeft > 0 {
		g.newMemberAdded = false
		next := min(c.settings().InitialDelay, g.joinTimeLeft)
		g.joinTimeLeft -= next
		g.joinTimer.set(next)
		return
	}
	c.completeJoinPhase(g)
}

// completeJoinPhase removes the dynamic members that have not rejoined, and commits the next generation.
func (c *Coordinator) completeJoinPhase(g *group) {
	g.joinTimer.stop()
	for _, m := range slices.Backward(g.memberList) {
		if m.awaitingJoin == nil && m.Instance == "" {
			c.logRemoval(g, m.ID, "it did not rejoin within the rebalance timeout")
			g.remove(m)
		}
	}
	g.purgeRemoved()
	if !g.chooseLeader() {
		g.joinTimer.set(g.rebalanceTimeout()) // only static members are left: wait until one rejoins, or their sessions expire
		return
	}
	if g.generation == math.MaxInt32 { // the generation would overflow, and nobody could join
		g.state = empty
		return
	}
	roster := consumers.Roster{ProtocolType: g.protocolType, Protocol: g.selectProtocol(), Leader: g.leader}
	for _, m := range g.memberList {
		roster.Members = append(roster.Members, m.GroupMember)
	}
	next := consumers.BeginGeneration{Term: c.term, Group: g.name, Number: g.generation + 1, Roster: roster}
	c.propose(g, fsm.Binary(&next), func() {
		g.generation = next.Number
		g.protocol = roster.Protocol
		c.sendJoinResponses(g)
	})
}

// chooseLeader makes sure that the group leader has rejoined. It returns false if the group has members, but none has rejoined.
func (g *group) chooseLeader() bool {
	if len(g.memberList) == 0 || g.members[g.leader].awaitingJoin != nil {
		return true
	}
	for _, m := range g.memberList {
		if m.awaitingJoin != nil {
			g.leader = m.ID
			return true
		}
	}
	return false
}

// sendJoinResponses announces a committed generation to its members, and moves the group to completingRebalance.
func (c *Coordinator) sendJoinResponses(g *group) {
	if len(g.memberList) == 0 {
		g.state = empty
		return
	}
	g.state = completingRebalance
	for _, m := range g.memberList {
		m.completeJoin(g.joinResponse(m))
		m.sessionTimer.set(ms(m.SessionMs))
		m.isNew = false
		m.pendingSync = true
	}
	g.syncTimer.set(g.rebalanceTimeout())
}

// syncTimeout removes the members that sent no SyncGroup within the rebalance timeout, and starts a rebalance if there were any.
func (c *Coordinator) syncTimeout(g *group) {
	if g.state != completingRebalance && g.state != stable {
		return
	}
	dropped := false
	for _, m := range slices.Backward(g.memberList) {
		if m.pendingSync {
			c.logRemoval(g, m.ID, "it did not send SyncGroup within the rebalance timeout")
			g.remove(m)
			dropped = true
		}
	}
	if dropped {
		g.purgeRemoved()
		c.prepareRebalance(g)
	}
}

// sessionTimeout removes a member whose session has expired. A member with a waiting JoinGroup or SyncGroup stays, unless it is new: a
// new member sends no heartbeats, so only this timeout removes it if its connection is gone.
func (c *Coordinator) sessionTimeout(g *group, id string) {
	m := g.members[id]
	if m == nil || !m.isNew && (m.awaitingJoin != nil || m.awaitingSync != nil) {
		return
	}
	c.logRemoval(g, id, sessionExpired)
	g.remove(m)
	g.purgeRemoved()
	if g.state != preparingRebalance {
		c.prepareRebalance(g)
	} else if g.allJoined() {
		c.completeJoinPhase(g)
	}
}

const sessionExpired = "no heartbeat within the session timeout"

// newMemberTimeout is how long a new member's first JoinGroup may wait. If the member is still alive, it retries.
const newMemberTimeout = 5 * time.Minute
