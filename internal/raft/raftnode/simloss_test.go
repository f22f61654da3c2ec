package raftnode

import (
	"math/rand/v2"
	"slices"

	"github.com/hashicorp/raft"

	"lockstep/transport"
)

// A machine may be lost for good while every group keeps a live majority: of its committed configuration, and of each one that
// may still be committed. Raft promises progress then (section 6).

// lose takes a machine away for good, unless a group needs it. What it has sent and is still in flight is lost with it.
func (s *simMembers) lose(m *simMachine) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.lost[m.id] != nil || m.isSpare() {
		return false
	}
	for group := range uint32(simGroups) {
		configurations := s.w.groups[group].checker.Configurations()
		if len(configurations) == 0 { // the cluster is not founded yet
			return false
		}
		if s.intended[group] != nil {
			configurations = append(configurations, s.intended[group])
		}
		if slices.ContainsFunc(configurations, func(voters []string) bool { return !s.majorityLives(voters, m.id) }) {
			return false
		}
	}

	heal, switchOn := s.w.isolate(m.id), m.switchOff()
	s.lost[m.id] = func() {
		heal()
		switchOn()
	}
	s.w.trace("node %d is lost for good", m.id)
	s.w.count(func(c *simCounts) { c.Raft.Lost++ })
	return true
}

// loseSome loses up to count of the machines that run.
func (s *simMembers) loseSome(count int) {
	for _, i := range rand.New(rand.NewPCG(s.w.plan.Seed, 95)).Perm(len(s.w.machines)) {
		if m := s.w.machines[i]; count > 0 && m.running() != nil && !m.removed.Load() && s.lose(m) {
			count--
		}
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
