package slips

import (
	"math/rand/v2"
	"os"
	"time"
)

// The oracle of one cluster: machines that start empty found no cluster while one that has state is away.

// emptyFor is many times what empty nodes need to found a cluster and elect its leaders.
const emptyFor = 20 * time.Second

// startEmptyMachines is a slip of every third seed: after a power cut a majority of the machines starts without any of its
// volumes, and the others are away. It comes alone, because nothing else can happen to a cluster that is down.
func (r *round) startEmptyMachines() {
	if r.seed%3 != 2 || len(r.machines) == 1 {
		return
	}

	rnd := rand.New(rand.NewPCG(r.seed, 4))
	var order []*machine
	for _, i := range rnd.Perm(len(r.machines)) {
		order = append(order, r.machines[i])
		r.machines[i].stop()
	}
	empty, away := order[:len(order)/2+1], order[len(order)/2+1:]

	r.tell("machines %v start empty, and %v are away", empty, away)
	for _, m := range empty {
		m.unmountAll()
		m.start()
		r.pass(time.Duration(rnd.IntN(4)) * tick)
	}
	r.checkOneCluster(empty)

	if rnd.IntN(2) == 0 {
		r.tell("machines %v return", away)
		for _, m := range away {
			m.start()
		}
		r.checkOneCluster(empty)
	}

	r.tell("machines %v get their volumes back", empty)
	for _, m := range empty {
		m.mountAll()
	}
	for _, m := range order {
		m.start()
	}

	r.heal()
	r.checkLastCopies()
	if err := r.awaitReadable(); err != nil {
		r.fail("one cluster", "the cluster is healthy, but %v", err)
	}
}

// checkOneCluster fails the round if an empty machine gets a leader.
func (r *round) checkOneCluster(empty []*machine) {
	r.pass(emptyFor)
	for _, m := range empty {
		for _, g := range m.status().Groups {
			if g.Leader != 0 {
				r.fail("one cluster", "machine %s has started empty, and node %d leads its Raft group %d", m, g.Leader, g.Group)
			}
		}
	}
}

// unmountAll takes away a stopped machine's data_dir and its broker's volume.
func (m *machine) unmountAll() {
	m.r.must(os.Rename(m.dataDir(), m.dataDir()+"-unmounted"))
	m.unmounted, m.disk = m.disk, m.newDisk()
}

// mountAll stops a machine, and takes back unmountAll.
func (m *machine) mountAll() {
	m.stop()
	m.r.must(os.RemoveAll(m.dataDir()))
	m.r.must(os.Rename(m.dataDir()+"-unmounted", m.dataDir()))
	m.disk, m.unmounted = m.unmounted, nil
}
