package raftnode

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// A machine may be lost for good while every group keeps a live majority: of its committed configuration, and of each one that
// may still be committed. Raft promises progress then (section 6).

// simLoss is the loss of one machine.
type simLoss struct {
	id   int32
	undo func()
}

// lose takes a machine away, and with it what it has in flight. It returns nil if a group needs the machine.
func (s *simMembers) lose(m *simMachine) *simLoss {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.lost[m.id] != nil || m.isSpare() {
		return nil
	}
	for group := range uint32(simGroups) {
		configurations := s.w.groups[group].checker.Configurations()
		if len(configurations) == 0 { // the cluster is not founded yet
			return nil
		}
		if s.intended[group] != nil {
			configurations = append(configurations, s.intended[group])
		}
		if slices.ContainsFunc(configurations, func(voters []string) bool { return !s.majorityLives(voters, m.id) }) {
			return nil
		}
	}

	heal, switchOn := s.w.isolate(m.id), m.switchOff()
	s.lost[m.id] = &simLoss{m.id, func() {
		heal()
		switchOn()
	}}
	s.w.trace("node %d is lost", m.id)
	s.w.count(func(c *simCounts) { c.Raft.Lost++ })
	return s.lost[m.id]
}

// loseSome loses up to count of the members that run.
func (s *simMembers) loseSome(count int) (losses []*simLoss) {
	s.w.mu.Lock()
	order := s.w.rnd.Perm(len(s.w.machines))
	s.w.mu.Unlock()

	for _, i := range order {
		if m := s.w.machines[i]; len(losses) < count && m.running() != nil && !m.removed.Load() {
			if l := s.lose(m); l != nil {
				losses = append(losses, l)
			}
		}
	}
	return losses
}

// miss lets lost machines return when every group has committed without them, so that one round can try many losses. If a group
// is stuck, they never return, and the round fails at its end.
func (s *simMembers) miss(ctx context.Context, losses ...*simLoss) {
	for group := range uint32(simGroups) {
		for s.w.commit(ctx, group) != nil {
			if !watch.Pause(ctx, simMembersEvery) {
				return
			}
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range losses {
		if l != nil && s.lost[l.id] == l && ctx.Err() == nil { // the operator may have replaced it
			s.w.trace("node %d returns", l.id)
			delete(s.lost, l.id)
			l.undo()
		}
	}
}

// takeTurns plays simTakeTurns.
func (s *simMembers) takeTurns(ctx context.Context) {
	for rnd := rand.New(rand.NewPCG(s.w.plan.Seed, 95)); watch.Pause(ctx, drawUpTo(rnd, 300*time.Millisecond)); {
		m := drawOne(rnd, s.w.machines...)
		if m.running() == nil || m.removed.Load() {
			continue
		}

		s.w.trace("node %d is away", m.id)
		switchOn := m.switchOff()
		watch.Pause(ctx, drawUpTo(rnd, 3*time.Second))
		losses := s.loseSome(2)
		switchOn()
		s.miss(ctx, losses...)
	}
}

// intend notes the voters that a group is about to have, or with nil that its log now tells. It refuses voters without a live
// majority.
func (s *simMembers) intend(group uint32, voters []string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if voters != nil && !s.majorityLives(voters, 0) {
		return false
	}
	s.intended[group] = voters
	return true
}

// majorityLives is called with s.mu held.
func (s *simMembers) majorityLives(voters []string, without int32) bool {
	live := 0
	for _, id := range voters {
		if transport.NodeOf(raft.ServerID(id)) != without && s.livesLocked(id) {
			live++
		}
	}
	return 2*live > len(voters)
}

// lives reports whether a server has entered the cluster, and its disk still exists. Its machine may be down for now.
func (s *simMembers) lives(server string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.livesLocked(server)
}

func (s *simMembers) livesLocked(server string) bool {
	m := s.w.machines[transport.NodeOf(raft.ServerID(server))-1]
	return s.lost[m.id] == nil && m.server.Get() == server
}

func (s *simMembers) isLost(id int32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost[id] != nil
}
