package sharepartition

import (
	"hash/fnv"
	"io"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/sharestate"
	"lockstep/internal/cluster/announce"
)

// Some clients fetch from one node at a time, so while they wait here their records may be on another node. So each node
// announces its backlogs (share-partitions with deliverable records), and the other nodes cut those members' waits short.

const (
	// lookEvery is how often a waiting request checks the other nodes' announcements.
	lookEvery = 125 * time.Millisecond
	// freeRounds is how often a member gets an empty response at once although its share-partitions have not advanced.
	// This node learns of an acknowledgement later than the member does.
	freeRounds = 4
)

func groupHash(name string) uint32 {
	h := fnv.New32a()
	_, _ = io.WriteString(h, name) // never fails
	return h.Sum32()
}

// backlogs returns the share-partitions with deliverable records, capped at MaxBacklogs. Map order varies which are listed.
func (m *Manager) backlogs() (all []announce.Backlog) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.eachServed(func(q *served) {
		if len(all) < announce.MaxBacklogs && len(q.waiting) == 0 && q.hasBacklog() {
			all = append(all, announce.Backlog{Group: groupHash(q.Group), Topic: q.TP.Topic, Partition: q.TP.Partition})
		}
	})
	return all
}

func (q *served) hasBacklog() bool {
	readable := q.of.committedLog(q.rules.committed).readable
	room := q.room() > 0
	return slices.ContainsFunc(q.undone, func(s stretch) bool { return s.available() && s.First < readable && (s.count > 0 || room) })
}

// assignment returns the session's member as the catalog has it; without partitions if it has none.
func (s *session) assignment() consumers.ModernMember {
	var members *consumers.ModernMembers
	s.m.node.Catalog().Read(func(g *fsm.Group) {
		if group := g.Catalog.Consumers.Groups[s.group]; group != nil {
			members = group.Members
		}
	})
	member, _ := members.Member(s.member)
	return member
}

// elsewhere returns the member's partitions that have a backlog on another node.
func (s *session) elsewhere() (all []fsm.TP) {
	hash := groupHash(s.group)
	for id, a := range s.m.view.Announcements() {
		for _, b := range a.Backlogs {
			if b.Group == hash && id != s.m.cfg.Self {
				all = append(all, fsm.TP{Topic: b.Topic, Partition: b.Partition})
			}
		}
	}
	if all == nil {
		return nil
	}
	member := s.assignment()
	return slices.DeleteFunc(all, func(tp fsm.TP) bool {
		_, has := member.OwnedSince(tp)
		return !has
	})
}

// backlogWait returns how long a request should wait here, and false if its member has no backlog elsewhere. The wait doubles
// while those share-partitions do not advance: the member may be unable to fetch from them, and must not spin.
func (s *session) backlogWait() (time.Duration, bool) {
	partitions := s.elsewhere()
	progress := int64(0)
	for _, tp := range partitions {
		if g := s.m.view.GroupOf(tp.Topic, tp.Partition); g != nil {
			g.Read(func(state *fsm.Group) {
				if q := state.SharePartitions.Get(sharestate.Key{Group: s.group, TP: tp}); q != nil {
					log, _ := state.LogOf(tp)
					progress += q.Start + q.DoneBelow(log.End)
				}
			})
		}
	}
	s.rounds++
	if progress != s.progress || len(partitions) == 0 {
		s.progress = progress
		s.rounds = 0
	}
	if s.rounds < freeRounds {
		return 0, len(partitions) > 0
	}
	return time.Millisecond << min(s.rounds-freeRounds, 16), true
}
