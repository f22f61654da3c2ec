package raftnode

import (
	"slices"

	"lockstep/fsm"
)

// OnDecisions sets what the catalog's state machine calls after an entry has decided a transaction, and after its state has been
// replaced. f runs under the state machine's lock, so no reader sees a decision before f has. It must not block, or keep the state.
func (g *Group) OnDecisions(f func(state *fsm.Group, replaced bool)) {
	g.machine.changes.onDecisions.Store(&f)
}

// noteDecisions is called with m.mu held.
func (m *machine) noteDecisions(results []fsm.Result, replaced bool) {
	f := m.changes.onDecisions.Load()
	if f == nil {
		return
	}

	decides := func(r fsm.Result) bool { return r.Kind == fsm.KindDecideTransaction || r.Kind == fsm.KindRecover }
	if replaced || slices.ContainsFunc(results, decides) {
		(*f)(m.state, replaced)
	}
}
