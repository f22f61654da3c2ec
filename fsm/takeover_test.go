package fsm

import (
	"math/bits"
	"slices"
	"strings"
	"testing"
)

// A model of two members that join, sync, process, commit and leave while their coordinator
// is lost up to twice, in every order. The model's proposals go through the real state
// machine (Group.ApplyInTerm). Each rule that a coordinator follows can be switched off.
// Then some record is processed twice.

// rules are the rules that a coordinator follows.
type rules struct {
	logFirst       bool // members hear of a generation only when it is committed
	oneTerm        bool // a command names the term of its decision
	oneOrder       bool // decisions are committed in their order
	confirmedReads bool // a replaced coordinator returns no offsets
	early          bool // members leave without waiting for their last commit, and no coordinator is lost
}

func TestNoRecordTwice(t *testing.T) {
	if testing.Short() {
		t.Skip("long: explores every state of a model")
	}

	all := rules{logFirst: true, oneTerm: true, oneOrder: true, confirmedReads: true}
	without := func(f func(*rules)) rules { r := all; f(&r); return r }
	for _, c := range []struct {
		name  string
		rules rules
		twice bool
	}{
		{"all rules", all, false},
		{"members leave at once", without(func(r *rules) { r.early = true }), false},
		{"a generation is told before it is committed", without(func(r *rules) { r.logFirst = false }), true},
		{"a command is taken in any term", without(func(r *rules) { r.oneTerm = false }), true},
		{"a generation and its assignments overtake a commit", without(func(r *rules) { r.oneOrder, r.early = false, true }), true},
		{"a deposed coordinator tells offsets", without(func(r *rules) { r.confirmedReads = false }), true},
	} {
		t.Run(c.name, func(t *testing.T) {
			states, path := explore(c.rules)
			t.Logf("%d states", states)
			switch {
			case c.twice && path == nil:
				t.Error("no record is processed twice without this rule: the model does not see what it is for")
			case !c.twice && path != nil:
				t.Errorf("a record is processed twice:\n%s", strings.Join(path, "\n"))
			}
		})
	}
}

// explore visits every reachable state. It returns their number, and the steps to a record
// that is processed twice, if there is one.
func explore(r rules) (states int, path []string) {
	type from struct {
		prev world
		how  string
	}
	start := world{term: 1}
	start.load()
	seen := map[world]from{start: {}}
	for todo := []world{start}; len(todo) > 0; todo = todo[1:] {
		w := todo[0]
		if w.twice {
			for ; w != start; w = seen[w].prev {
				path = append(path, seen[w].how)
			}
			slices.Reverse(path)
			return len(seen), path
		}
		step := func(how string, next world) {
			if _, ok := seen[next]; !ok {
				seen[next] = from{w, how}
				todo = append(todo, next)
			}
		}
		for i := range w.members {
			w.memberSteps(i, r, step)
		}
		w.coordinatorSteps(r, step)
		w.losses(r, step)
	}
	return len(seen), nil
}

// world is the state of the whole model. It is comparable, and copied for each step.
type world struct {
	log, old encodedGroups // the committed state; the previous coordinator's view of it
	term     uint64
	leader   leader
	queue    [2]proposal // proposed, not committed yet
	late     proposal    // delayed by the network while the coordinator changes
	members  [2]member
	done     members // processed records
	twice    bool
}

// members is a set of members, or of other numbers.
type members uint8

func only(i int) members                { return 1 << i }
func (s members) has(i int) bool        { return s&only(i) != 0 }
func (s members) with(i int) members    { return s | only(i) }
func (s members) last() int             { return bits.Len8(uint8(s)) - 1 }
func (s members) first() int            { return bits.TrailingZeros8(uint8(s)) }
func (s members) without(i int) members { return s &^ only(i) }

// leader is the coordinator's memory.
type leader struct {
	generation int32
	members    members
	assigned   bool
	joining    bool // a join phase has started
	joined     members
	busy       bool // a generation or its assignments are not committed yet
}

// load returns the memory of a new coordinator.
func (w *world) load() {
	v := w.log.view()
	w.leader = leader{generation: v.generation, members: v.members, assigned: v.assigned}
}

// phase is a step of a member.
type phase uint8

const (
	away phase = iota
	toJoin
	joinSent
	toSync
	syncSent
	working
	left
)

type member struct {
	phase      phase
	generation int32
	known      bool // it has a member id
	owns       bool // it owns the partition
	position   int64
	committed  int64
	committing bool
}

// lose is a member's reaction when it learns that its generation has ended.
func (m *member) lose(unknown bool) {
	m.owns, m.generation, m.phase, m.committing = false, 0, toJoin, false
	m.known = m.known && !unknown
}

type step = func(how string, next world)

// memberSteps calls do with each possible step of a member.
func (w world) memberSteps(i int, r rules, do step) {
	m, who := w.members[i], string(rune('A'+i))
	change := func(how string, f func(w *world, m *member)) {
		next := w
		f(&next, &next.members[i])
		do(who+" "+how, next)
	}
	if m.phase == away {
		change("starts", func(_ *world, m *member) { m.phase = toJoin })
	}
	if m.phase == working && w.leader.joining && !m.committing {
		change("hears of the join phase", func(_ *world, m *member) { m.phase = toJoin })
	}
	if m.owns && m.position < 2 {
		change("processes", func(w *world, m *member) {
			w.twice = w.done.has(int(m.position))
			w.done = w.done.with(int(m.position))
			m.position++
		})
	}
	if m.owns && m.phase == working && m.position != m.committed && !m.committing && m.generation == w.leader.generation && w.room() {
		change("commits", func(w *world, m *member) {
			m.committing = true
			w.propose(proposal{kind: KindCommitOffsets, generation: m.generation, member: i, offset: m.position})
		})
	}
	if w.leader.busy {
		return
	}
	switch {
	case m.phase == toJoin:
		change("joins", func(w *world, m *member) { w.join(i, m) })
	case m.phase == toSync && (w.room() || w.leader.assigned || w.leader.joining || i != w.leader.members.first()):
		change("syncs", func(w *world, m *member) { w.sync(i, m, r) })
	case m.phase == syncSent:
		w.assignments(i, r, change)
	case m.phase == working && (!w.leader.members.has(i) || m.generation != w.leader.generation):
		change("is refused", func(w *world, m *member) { m.lose(!w.leader.members.has(i)) })
	}
	if i == 0 && m.phase == working && w.mayLeave(m, r) {
		change("leaves", func(w *world, m *member) {
			*m = member{phase: left}
			w.leader.members, w.leader.joining = w.leader.members.without(i), true
		})
	}
}

func (w *world) mayLeave(m member, r rules) bool {
	sent := m.committed == m.position && !m.committing
	if r.early && m.committing {
		sent = slices.ContainsFunc(w.queue[:], func(p proposal) bool { return p.kind == KindCommitOffsets && p.offset == m.position })
	}
	return sent && !w.leader.joining && w.leader.members.has(0)
}

// join responds to JoinGroup.
func (w *world) join(i int, m *member) {
	l := &w.leader
	switch {
	case m.known && !l.members.has(i) && !l.joined.has(i):
		m.lose(true)
	case m.known && !l.joining: // already in the generation
		m.phase, m.generation = toSync, l.generation
	default:
		m.known, m.phase = true, joinSent
		l.joining, l.joined = true, l.joined.with(i)
	}
}

// sync responds to SyncGroup.
func (w *world) sync(i int, m *member, r rules) {
	l := &w.leader
	switch {
	case !l.members.has(i) || m.generation != l.generation:
		m.lose(!l.members.has(i))
		return
	case l.joining:
		m.phase = toJoin
		return
	}
	m.phase = syncSent
	if l.assigned || i != l.members.first() {
		return
	}
	owner := l.members.last() // unless a member owns the partition
	for j := range w.members {
		if l.members.has(j) && w.members[j].owns {
			owner = j
		}
	}
	l.busy = true
	w.propose(proposal{kind: KindAssignGeneration, generation: l.generation, members: l.members, member: owner, whole: !r.logFirst})
}

// assignments responds to SyncGroup, and the OffsetFetch after it.
func (w *world) assignments(i int, r rules, change func(string, func(*world, *member))) {
	v := w.log.view()
	if !v.assigned || v.generation != w.members[i].generation {
		return
	}
	take := func(offset int64) func(*world, *member) {
		return func(_ *world, m *member) {
			m.phase = working
			mine := v.owner == i
			if mine && !m.owns {
				m.position, m.committed = offset, offset
			}
			m.owns = mine
		}
	}
	change("has its assignment", take(v.offset))
	if !r.confirmedReads && w.term > 1 {
		change("has its assignment, and an offset from a deposed coordinator", take(w.old.view().offset))
	}
}
