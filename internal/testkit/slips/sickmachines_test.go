package slips

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"lockstep/internal/testkit/simnet"
)

// afflict begins an ailment, which lasts until it is cured or the trial ends.
func (r *sickRound) afflict(kind ailmentKind, m *machine) (cure func()) {
	sick := []*machine{m}
	if kind == allStall {
		sick = r.machines
	}
	r.tell("%s: %v", kind, sick)

	var undo []func()
	for _, m := range sick {
		undo = append(undo, m.pace.Stall())
		if r.still[m] == "" {
			r.still[m] = kind
			undo = append(undo, func() { delete(r.still, m) })
		}
	}
	if kind == freezes {
		r.isolate(m, 1)
		undo = append(undo, func() { r.isolate(m, -1) })
	}

	cure = sync.OnceFunc(func() {
		r.tell("no longer %s: %v", kind, sick)
		for _, f := range undo {
			f()
		}
	})
	r.cures = append(r.cures, cure)
	return cure
}

// isolate holds back all that a machine sends and gets, also within itself. With -1 all of that is delivered.
func (r *sickRound) isolate(m *machine, by int) {
	for _, other := range r.machines {
		r.net.Cut(m.id, other.id, by)
		r.net.Cut(other.id, m.id, by)
	}
}

// cure ends all ailments but slow syncs.
func (r *sickRound) cure() {
	for _, cure := range r.cures {
		cure()
	}
	r.cures = nil
	r.net.SetLookups(simnet.LookupsWork)
}

// responsive returns the machines that a client can talk to.
func (r *sickRound) responsive() []*machine {
	return slices.DeleteFunc(r.running(), func(m *machine) bool { return r.still[m] == freezes })
}

// views is what each node that responds says of the cluster.
func (r *sickRound) views() string {
	var lines []string
	for _, m := range r.responsive() {
		st := m.node.Status()
		published, _ := m.node.Monitor().Published()
		lines = append(lines, fmt.Sprintf("node %s: leaders %v %+v %q", m, published.Leaders, st.Tolerance(), st.Problems()))
	}
	return strings.Join(lines, "\n")
}
