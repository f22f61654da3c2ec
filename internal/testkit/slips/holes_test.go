package slips

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/cluster/status"
	"lockstep/kafkawire"
)

// noticeTime is how long a hole may go unnoticed: two rounds of the scrub. Until then a status may tolerate too much.
const noticeTime = 25 * time.Second

// loseMiddle is a slip of every round with several brokers: one loses batches from the middle of a log, as by fsck, and
// something else happens before or after the nodes notice.
func (r *round) loseMiddle() {
	rnd := rand.New(rand.NewPCG(r.seed, 5))
	holders := r.holders()
	if len(holders) < 2 {
		return
	}
	rnd.Shuffle(len(holders), func(i, j int) { holders[i], holders[j] = holders[j], holders[i] })

	for range 4 {
		r.writeTable(8)
		r.pass(time.Duration(rnd.IntN(10)) * tick)
	}
	r.fill()

	p := table
	if rnd.IntN(6) == 0 {
		p = partitions()[0]
	}
	r.damage(holders[0], p, rnd)

	r.pass(time.Duration(rnd.IntN(3)*rnd.IntN(12)) * tick)
	r.afterDamage(holders, p, rnd)

	r.pass(noticeTime)
	r.checkLastCopies()
	r.heal()
	r.pass(noticeTime) // a copy may have brought the hole back
	r.heal()

	r.checkLastValues()
	if err := r.awaitReadable(); err != nil {
		r.fail("last value", "the cluster is healthy, but %v", err)
	}
}

func (r *round) damage(m *machine, p partition, rnd *rand.Rand) {
	if rnd.IntN(2) == 0 {
		r.tell("all machines lose power")
		for _, other := range r.machines {
			other.stop()
		}
	}
	r.stopForChange(m, rnd)

	m.cutOut(p, func(batches []kafkawire.Batch) (from, to int) {
		from = 1 + rnd.IntN(len(batches)-2)
		return from, min(from+1+rnd.IntN(6), len(batches)-1) // neither the first nor the last
	})
	for _, other := range r.machines {
		other.start()
	}
}

// afterDamage threatens an intact replica. The first machine has the hole.
func (r *round) afterDamage(holders []*machine, p partition, rnd *rand.Rand) {
	intact := holders[1]

	switch n := rnd.IntN(4); {
	case n < 2 && len(holders) > 2:
		r.tell("broker %s gets a new disk", holders[2])
		r.replaceDisk(holders[2], holders[2].newDisk())
		holders[2].start()
		r.counts.NewDisks++

		r.pass(time.Duration(rnd.IntN(30)) * tick)
		r.tell("node %s restarts", intact)
		intact.stopNode()

	case n < 3 && p == table:
		// Its rebuild may rest on the replica with the hole. If no other is left, only the saved records are right.
		intact.stopNode()
		r.pass(2 * tick)
		if len(holders) == 2 && len(holders[0].status().Rebuilds) > 0 {
			break // the hole was noticed, so both replicas would be quarantined
		}

		intact.writeDirectly(table, 2)
		if len(holders) == 2 {
			r.distrustKeysOf(holders[0])
		}
	}
	intact.start()
}

// distrustKeysOf no longer expects of consumers what a broker lacks. Those values must still have a copy somewhere.
func (r *round) distrustKeysOf(m *machine) {
	r.checkLastCopies()

	for _, key := range r.keys {
		_, has := m.disk.records[key.last]
		key.unsure = key.unsure || !has
	}
}

// cutOut removes the chosen batches from the files of a stopped broker. The size in its snapshot is corrected, so that it keeps
// its producers.
func (m *machine) cutOut(p partition, choose func([]kafkawire.Batch) (from, to int)) {
	const indexEntryLen = 15

	dir := filepath.Join(m.disk.dir, "partitions", fmt.Sprintf("%s-%d", p.topic, p.number))
	segments, err := filepath.Glob(filepath.Join(dir, "*.dat"))
	if err != nil || len(segments) != 1 {
		m.r.fail("error", "%s has the segments %q: %v", dir, segments, err)
	}

	var batches []kafkawire.Batch
	for raw := m.r.readFile(segments[0]); len(raw) > 0; {
		b, rest, err := kafkawire.ParseBatch(raw)
		m.r.must(err)
		batches, raw = append(batches, b), rest
	}

	from, to := choose(batches)
	m.r.tell("broker %s loses offsets %d to %d of %v", m, batches[from].BaseOffset(), partlog.LastOffset(batches[to-1]), p)
	m.r.counts.Holes++

	left := slices.Concat(slices.Delete(batches, from, to)...)
	m.r.must(os.WriteFile(segments[0], left, 0o600))

	index := strings.TrimSuffix(segments[0], ".dat") + ".idx"
	m.r.must(os.WriteFile(index, slices.Delete(m.r.readFile(index), from*indexEntryLen, to*indexEntryLen), 0o600))

	m.r.setSegmentSize(filepath.Join(dir, "snapshot.json"), len(left))
}

func (r *round) setSegmentSize(path string, size int) {
	var snapshot map[string]json.RawMessage
	var segments []map[string]int64
	r.must(json.Unmarshal(r.readFile(path), &snapshot))
	r.must(json.Unmarshal(snapshot["segments"], &segments))

	segments[0]["size"] = int64(size)

	var err error
	snapshot["segments"], err = json.Marshal(segments)
	r.must(err)
	raw, err := json.Marshal(snapshot)
	r.must(err)
	r.must(os.WriteFile(path, raw, 0o600))
}

func (r *round) readFile(path string) []byte {
	raw, err := os.ReadFile(path)
	r.must(err)
	return raw
}

// decideConflicts rebuilds a replica whose conflict has lasted. The operator chooses one side, and keeps to it.
func (r *round) decideConflicts(m *machine, st *status.Cluster) {
	i := slices.IndexFunc(st.Nodes, func(n status.Node) bool { return n.ID == m.id })
	if i < 0 || st.Nodes[i].Recovery == nil || st.Nodes[i].Recovery.Scrub.KeyConflictCount == 0 {
		m.conflictSince = time.Time{}
		return
	}
	if m.conflictSince.IsZero() {
		m.conflictSince = time.Now()
	}
	if time.Since(m.conflictSince) < noticeTime {
		return
	}

	r.checkLastCopies()
	if r.chosen == nil && !r.choose(m, r.machines[st.Nodes[i].Recovery.Scrub.KeyConflicts[0].Node-1]) {
		return
	}
	if maps.Equal(lastValues(m.disk.records), lastValues(r.chosen.disk.records)) {
		return
	}

	said := m.admin(http.MethodPost, "/rebuild?topic="+table.topic)
	r.tell("the operator decides against broker %s: %s", m, strings.TrimSpace(string(said)))
	r.counts.Decisions++
	for _, other := range r.machines {
		other.conflictSince = time.Time{}
	}
}

// choose reports whether the operator prefers the peer's replica. The operator knows which is right, but errs in one round of three.
func (r *round) choose(m, peer *machine) bool {
	isRight, peerIsRight := r.wrongKey(m.disk.records) == "", r.wrongKey(peer.disk.records) == ""
	errs := r.seed%3 == 0 && r.counts.Decisions == 0
	if isRight != peerIsRight && isRight != errs {
		return false
	}

	if isRight {
		r.distrustKeysOf(peer)
	}
	r.chosen = peer
	return true
}
