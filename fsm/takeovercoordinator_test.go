package fsm

import (
	"fmt"
	"slices"

	"lockstep/fsm/codec"
	"lockstep/fsm/consumers"
)

// coordinatorSteps calls do with each possible step of the coordinator.
func (w world) coordinatorSteps(r rules, do step) {
	if l := w.leader; l.joining && !l.busy && l.members&^l.joined == 0 && l.generation < 4 {
		next := w
		n := &next.leader
		if r.logFirst || l.joined == 0 {
			if w.room() {
				n.busy = true
				next.propose(proposal{kind: KindBeginGeneration, generation: l.generation + 1, members: l.joined})
				do("a generation is proposed", next)
			}
		} else {
			*n = leader{generation: l.generation + 1, members: l.joined}
			next.answerJoins()
			do("a generation begins", next)
		}
	}
	if w.queue[0].kind != 0 {
		next := w
		next.queue = [2]proposal{w.queue[1]}
		next.commit(w.queue[0], r)
		do("an entry is committed", next)
	}
	if !r.oneOrder && w.queue[0].kind == KindCommitOffsets && !w.room() && w.queue[1].kind != KindCommitOffsets {
		next := w
		next.queue = [2]proposal{w.queue[1], w.queue[0]}
		do("the second command overtakes the commit", next)
	}
}

func (w *world) answerJoins() {
	for i := range w.members {
		if m := &w.members[i]; m.phase == joinSent && w.leader.members.has(i) {
			m.phase, m.generation = toSync, w.leader.generation
		}
	}
}

// commit commits a proposal and lets the coordinator respond.
func (w *world) commit(p proposal, r rules) {
	ok := w.log.apply(p, w.term, r)
	if p.kind == KindCommitOffsets {
		if m := &w.members[p.member]; m.committing {
			m.committing = false
			if ok {
				m.committed = p.offset
			}
		}
		return
	}
	if p.kind == KindAssignGeneration {
		joining, joined := w.leader.joining, w.leader.joined
		w.load()
		w.leader.joining, w.leader.joined = joining, joined
		return
	}
	w.load()
	w.answerJoins()
}

// losses calls do with each way to lose the coordinator: some of its proposals are
// committed, and the network may delay the next one.
func (w world) losses(r rules, do step) {
	if w.late.kind != 0 && w.late.term < w.term && w.queue[0].kind == 0 {
		next := w
		next.log.apply(w.late, w.term, r)
		next.late = proposal{}
		do("what the network kept is proposed after all", next)
	}
	if w.term == 3 || r.early {
		return
	}
	for in := 0; in <= len(w.queue) && (in == 0 || w.queue[in-1].kind != 0); in++ {
		next := w
		next.old = w.log
		for _, p := range w.queue[:in] {
			next.log.apply(p, w.term, r)
		}
		next.queue = [2]proposal{}
		next.term++
		next.load()
		for i := range next.members {
			m := &next.members[i]
			m.committing = false
			switch m.phase {
			case joinSent:
				m.phase = toJoin
			case syncSent:
				m.phase = toSync
			}
		}
		do(fmt.Sprintf("the coordinator is lost, %d entries are committed", in), next)
		if in < len(w.queue) && w.queue[in].kind != 0 && w.late.kind == 0 {
			next.late = w.queue[in]
			do(fmt.Sprintf("the coordinator is lost, %d entries are committed, and the network keeps one", in), next)
		}
	}
}

// proposal is a command that is not committed yet.
type proposal struct {
	kind       Kind
	term       uint64
	generation int32
	members    members
	member     int   // the one that commits, or that owns the partition
	offset     int64 // committed offset
	whole      bool  // the same entry also starts the generation
}

func (w *world) room() bool { return w.queue[1].kind == 0 }

func (w *world) propose(p proposal) {
	p.term = w.term
	if w.queue[0].kind == 0 {
		w.queue[0] = p
	} else {
		w.queue[1] = p
	}
}

// commands returns the proposal as commands of the state machine.
func (p proposal) commands() (cmds []Command) {
	if p.kind == KindCommitOffsets {
		return []Command{CommitCommand([]consumers.OffsetCommit{{Group: "g", Epoch: int64(p.term), Member: true, RetentionMs: -1,
			Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: p.offset}}}})}
	}
	begin := consumers.BeginGeneration{Term: p.term, Group: "g", Number: p.generation}
	assign := consumers.AssignGeneration{Term: p.term, Group: "g", Number: p.generation}
	for i := range 2 {
		if p.members.has(i) {
			begin.Roster.Members = append(begin.Roster.Members, consumers.GroupMember{ID: string(rune('A' + i))})
			assign.Assignments = append(assign.Assignments, slices.Repeat([]byte("orders/0"), flagInt(i == p.member)))
		}
	}
	if p.kind == KindBeginGeneration || p.whole {
		cmds = append(cmds, Binary(&begin))
	}
	if p.kind == KindAssignGeneration {
		cmds = append(cmds, Binary(&assign))
	}
	return cmds
}

func flagInt(on bool) int { return int(codec.Flag(on)) }

// encodedGroups is the state machine's encoded consumer group.
type encodedGroups string

// groupView is the part of it that the model reads.
type groupView struct {
	generation int32
	members    members
	assigned   bool
	owner      int
	offset     int64
}

// machine decodes the state machine, a catalog with one topic.
func (s encodedGroups) machine() *Group {
	g := NewGroup(CatalogGroup)
	c := g.Catalog
	c.FeatureLevel = CoordinatorLevel
	c.PutTopic(&CatalogTopic{ID: 1, Name: "orders", State: TopicLive, Groups: []uint32{0}, Opened: 1})
	if s != "" {
		r := newReader([]byte(s))
		c.Consumers.Read(&r.Reader, c.consumersEnv(0))
		if r.End() != nil {
			panic(r.Err)
		}
	}
	return g
}

// apply commits a proposal and says whether it was accepted.
func (s *encodedGroups) apply(p proposal, term uint64, r rules) bool {
	if !r.oneTerm {
		p.term = term
	}
	g := s.machine()
	results, err := g.ApplyInTerm(term, 1, EncodeEntry(0, p.commands()))
	if err != nil {
		panic(err)
	}
	*s = encodedGroups(g.Catalog.Consumers.AppendTo(nil, g.Catalog.consumersEnv(0)))
	return !slices.ContainsFunc(results, func(r Result) bool { return r.Verdict == Rejected || r.Codes != nil })
}

func (s encodedGroups) view() groupView {
	v := groupView{assigned: true, owner: -1}
	g := s.machine().Catalog.Consumers.Groups["g"]
	if g == nil {
		return v
	}
	v.offset = g.Offsets[TP{Topic: 1, Partition: 0}].Offset
	if g.Generation == nil {
		return v
	}
	v.generation, v.assigned = g.Generation.Number, g.Generation.Assigned || g.Generation.Size == 0
	roster, err := g.Generation.Roster()
	given, gerr := g.Generation.Assignments()
	if err != nil || gerr != nil {
		panic(fmt.Sprint(err, gerr))
	}
	for n, m := range roster.Members {
		i := int(m.ID[0] - 'A')
		v.members = v.members.with(i)
		if given != nil && len(given[n]) > 0 {
			v.owner = i
		}
	}
	return v
}
