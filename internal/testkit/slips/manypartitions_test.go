package slips

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/testkit/testdir"
)

// wide has more partitions than any capped list of an announcement or of the status has entries.
var wide = topic{"wide", 100, nil}

// TestManyPartitions runs SIM_ROUNDS rounds with 100 partitions in one Raft group. SIM_SEED is the seed of the first.
func TestManyPartitions(t *testing.T) {
	if testing.Short() {
		t.Skip("long: copies 100 partitions between three whole nodes")
	}

	first := fromEnvironment(t, "SIM_SEED", 1)
	for i := range fromEnvironment(t, "SIM_ROUNDS", 1) {
		t.Run(fmt.Sprintf("seed-%d", first+i), func(t *testing.T) {
			dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
			synctest.Test(t, func(t *testing.T) {
				r := newRound(t, first+i, plan{Nodes: 3, Groups: 1, ShortLogs: true}, dir)
				defer r.close(artifacts)
				r.playManyPartitions()
			})
		})
	}
}

// playManyPartitions leaves the only complete replicas on a machine that is down, and then brings that machine back.
func (r *round) playManyPartitions() {
	r.begin()
	r.createTopics(wide)
	r.morePartitions = wide.all()
	r.heal()
	for _, p := range wide.all() {
		if !r.await(readLimit, func() bool { return r.write(p, 100) }) {
			r.fail("healing", "a healthy cluster takes no record for %v", p)
		}
	}
	r.fill()
	r.fill()

	away := r.machines[r.rnd.IntN(len(r.machines))]
	r.tell("machine %s stops, and the other brokers get new disks", away)
	away.stop()
	for _, m := range r.running() {
		r.stopForChange(m, r.rnd)
		r.replaceDisk(m, m.newDisk())
	}
	for _, m := range r.machines {
		if m != away {
			m.start()
		}
	}
	r.checkWholeLoss()

	r.tell("machine %s returns", away)
	away.start()
	r.heal()
	away.stop()
	for _, p := range wide.all() {
		var err error
		if !r.await(readLimit, func() bool { err = r.read(p); return err == nil }) {
			r.fail("tolerance", "the cluster was healthy, but without machine %s: %v", away, err)
		}
	}
}

// checkWholeLoss is the oracle for lockstep accept-loss, while no running node has a record of the wide topic.
func (r *round) checkWholeLoss() {
	var offered int
	offersAll := func(m *machine) bool {
		var losses []announce.LastReplica
		r.must(json.Unmarshal(m.admin(http.MethodGet, "/loss"), &losses))
		offered = len(slices.DeleteFunc(losses, func(l announce.LastReplica) bool { return l.Topic != wide.name || l.Obstacle != "" }))
		return offered == int(wide.partitions)
	}

	for _, m := range r.running() {
		if !r.await(readLimit, func() bool { return offersAll(m) }) {
			r.fail("whole loss", "%d partitions have no complete replica, and accept-loss at node %s offers %d", wide.partitions, m, offered)
		}
	}
}
