package slips

import (
	"fmt"
	"slices"
	"time"
)

// The oracle of tolerance: whenever a settled status says "tolerates N", stopping any N nodes leaves every acknowledged record
// readable. The nodes are really stopped, with their brokers, and a consumer reads through the others.

const (
	// settleTime is how long a status may be out of date: a node checks its broker every second, and then tells the others.
	settleTime = 3 * time.Second
	// readLimit allows for elections and handovers.
	readLimit = 30 * time.Second
)

// claim returns the most failures that the status of any node tolerates, and that node. It is negative if none tolerates even 0.
func (r *round) claim() (failures int, by *machine) {
	failures = -1
	for _, m := range r.running() {
		st := m.status()
		if spare := st.Tolerance().Spare; spare > failures {
			failures, by = spare, m
		}
	}
	return failures, by
}

// checkTolerance tries the claim of a status that has settled.
//
// A stop changes the cluster, so only one set of nodes can be tried on each state. It is the set that leaves the fewest sound
// replicas. If even that leaves one, the trial is often left out: restarts would hide what only a running node gets wrong.
func (r *round) checkTolerance() {
	failures, by := r.claim()
	if failures < 1 {
		return
	}

	r.checkLastCopies() // reads the disks
	sets := subsets(r.running(), failures)
	if len(sets) == 0 {
		r.fail("tolerance", "node %s tolerates %d failures, and only %v run", by, failures, r.running())
	}
	r.rnd.Shuffle(len(sets), func(i, j int) { sets[i], sets[j] = sets[j], sets[i] })
	worst := slices.MinFunc(sets, func(a, b []*machine) int { return r.soundReplicas(a) - r.soundReplicas(b) })

	r.counts.Claims++
	if r.soundReplicas(worst) == 0 || r.rnd.IntN(6) == 0 {
		r.tryFailure(by, worst)
	}
}

// tryEveryFailure stops each set of nodes that a healthy cluster tolerates, in turn.
func (r *round) tryEveryFailure() {
	failures, by := r.claim()
	for _, set := range subsets(r.machines, failures) {
		r.tryFailure(by, set)
		r.heal()
	}
	r.checkLastCopies()
}

func (r *round) tryFailure(by *machine, set []*machine) {
	r.tell("node %s tolerates %d: machines %v fail", by, len(set), set)
	r.counts.Stops++

	writing := r.writing
	r.writing = false // the set may have the volume that the episode spares
	for _, m := range set {
		m.stop()
	}

	if err := r.awaitReadable(); err != nil {
		r.fail("tolerance", "the status of node %s tolerated %d, but without %v: %v\n%s", by, len(set), set, err, r.problems())
	}

	for _, m := range set {
		m.start()
	}
	r.pass(settleTime)
	r.writing = writing
}

// soundReplicas returns the fewest replicas that any partition can count on without some machines: those with a running node,
// the usual settings, every record, and no other. Without a majority there are none.
func (r *round) soundReplicas(without []*machine) int {
	rest := slices.DeleteFunc(r.running(), func(m *machine) bool { return slices.Contains(without, m) })
	if len(rest) <= len(r.machines)/2 {
		return 0
	}

	fewest := len(rest)
	for _, p := range partitions() {
		sound := 0
		for _, m := range rest {
			if m.broker != nil && m.settings == nil && m.hasExactly(p) {
				sound++
			}
		}
		fewest = min(fewest, sound)
	}
	return fewest
}

func (m *machine) hasExactly(p partition) bool {
	for _, rec := range m.r.records {
		_, has := m.disk.records[rec]
		if rec.partition == p && (has && rec.past != nil || !has && rec.mustBeServed()) {
			return false
		}
	}
	return true
}

func subsets(of []*machine, size int) (all [][]*machine) {
	if size == 0 {
		return [][]*machine{nil}
	}

	for i, m := range of {
		for _, rest := range subsets(of[i+1:], size-1) {
			all = append(all, append([]*machine{m}, rest...))
		}
	}
	return all
}

// awaitReadable returns nil when a consumer has got every acknowledged record from the cluster, at its offset.
func (r *round) awaitReadable() (err error) {
	for _, p := range partitions() {
		read := r.await(readLimit, func() bool {
			err = r.read(p)
			return err == nil
		})
		if !read {
			return err
		}
	}
	return nil
}

func (r *round) read(p partition) error {
	want := r.served(p)
	if len(want) == 0 {
		return nil
	}
	m := r.leader(p)
	if m == nil {
		return fmt.Errorf("%v has no leader", p)
	}

	found := make(offsets)
	if err := m.consume(kafkaPort, p, want[0].offset, found); err != nil {
		return fmt.Errorf("read %v from node %s: %w", p, m, err)
	}
	for _, rec := range want {
		if offset, ok := found[rec]; !ok || offset != rec.offset {
			return fmt.Errorf("node %s does not serve %s", m, rec)
		}
	}
	if p != table {
		return nil
	}
	if wrong := r.wrongKey(found); wrong != "" {
		return fmt.Errorf("through node %s %s", m, wrong)
	}
	return nil
}
