package slips

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

func (r *round) playEpisode(e episode) {
	r.fill()
	holders := r.holders()
	r.writing = e.busy
	r.tell("an episode begins; clients write: %t", e.busy)

	for _, s := range e.slips {
		r.commit(s, holders[s.machine])
		r.judgeAfter(s.pause)
	}
	if e.busy && r.rnd.IntN(2) == 0 {
		r.moveLogStart(partitions()[1])
	}
	for _, s := range e.slips {
		r.takeBack(s, holders[s.machine])
		r.judgeAfter(s.pause)
	}

	r.pass(settleTime)
	r.checkTolerance()
	r.writing = false
	r.heal()
	r.tell("healthy")

	r.checkLastValues()
	if err := r.awaitReadable(); err != nil {
		r.fail("tolerance", "the cluster is healthy, but %v", err)
	}
}

// judgeAfter asks both oracles. After a short pause the next step comes before the status has settled.
func (r *round) judgeAfter(pause time.Duration) {
	if pause <= tick {
		r.pass(pause)
		return
	}

	r.pass(max(pause, settleTime))
	r.checkLastCopies()
	r.checkTolerance()
}

// fill writes enough for the short Raft logs to be trimmed, and lets it reach every broker.
func (r *round) fill() {
	for range 3 {
		for _, p := range partitions() {
			r.mustWrite(p)
		}
		r.writeTable(4)
		r.pass(3 * tick)
	}
	r.checkLastCopies()
}

// moveLogStart writes and then deletes, so that the log starts behind the offsets of records that were written past a node.
func (r *round) moveLogStart(p partition) {
	for range 6 {
		r.write(p, largeValue)
	}
	r.deleteAllButNewest(p)
	r.pass(settleTime) // for a snapshot
}

func (r *round) mustWrite(p partition) {
	if !r.await(readLimit, func() bool { return r.write(p, largeValue) }) {
		r.fail("healing", "a healthy cluster takes no record for %v\n%s", p, r.problems())
	}
}

// holders returns the machines whose brokers have records. Of five nodes, those are three.
func (r *round) holders() []*machine {
	return slices.DeleteFunc(slices.Clone(r.machines), func(m *machine) bool { return len(m.disk.records) == 0 })
}

func (r *round) commit(s slip, m *machine) {
	rnd := rand.New(rand.NewPCG(s.variant, 0))
	switch s.kind {
	case noVolume:
		r.forgetVolume(m, rnd)
	case stopped:
		r.tell("machine %s stops", m)
		m.stop()
	case writesPast:
		r.writePast(m, rnd)
	case otherSettings:
		r.changeSettings(m, rnd)
	case newDisks:
		r.replaceDisks(rnd)
	}
}

// takeBack corrects a slip, and leaves the machine running.
func (r *round) takeBack(s slip, m *machine) {
	rnd := rand.New(rand.NewPCG(s.variant, 1))
	switch {
	case s.kind == noVolume && m.unmounted != nil:
		r.tell("broker %s gets its volume back", m)
		r.stopForChange(m, rnd)
		r.replaceDisk(m, m.unmounted)
		m.unmounted = nil
	case s.kind == otherSettings && m.settings != nil:
		r.tell("broker %s gets its settings back", m)
		r.stopForChange(m, rnd)
		m.settings = nil
	case m.node == nil:
		r.tell("machine %s starts", m)
	}
	m.start()
}

// stopForChange stops a broker, in half of the cases with its node. It may be back before the node's next health check.
func (r *round) stopForChange(m *machine, rnd *rand.Rand) {
	if rnd.IntN(2) == 0 {
		r.tell("node %s restarts too", m)
		m.stopNode()
	}
	m.stopBroker()
	r.pass(time.Duration(1+rnd.IntN(3)) * tick)
}

func (r *round) forgetVolume(m *machine, rnd *rand.Rand) {
	r.tell("broker %s starts without its volume", m)
	r.stopForChange(m, rnd)
	if m.unmounted == nil {
		m.unmounted, m.disk = m.disk, m.newDisk()
	} else {
		r.replaceDisk(m, m.newDisk())
	}
	m.start()
}

// writePast lets an application write to a broker whose node is stopped. It creates the topics that the broker lacks.
func (r *round) writePast(m *machine, rnd *rand.Rand) {
	m.stopNode()
	m.startBroker()

	for range 1 + rnd.IntN(3) {
		t := topics[rnd.IntN(len(topics))]
		if m.broker.Cluster.TopicInfo(t.name) == nil {
			r.tell("an application creates %s on broker %s", t.name, m)
			r.must(m.broker.Cluster.CreateTopic(t.name, t.partitions, map[string]string{"retention.ms": "-1", "retention.bytes": "-1"}))
		}

		m.writeDirectly(partition{t.name, rnd.Int32N(t.partitions)}, 1+rnd.IntN(5))
		r.pass(2 * tick)
	}

	r.checkLastCopies()
	if rnd.IntN(2) == 0 {
		r.tell("node %s starts", m)
		m.start()
	}
}

func (m *machine) writeDirectly(p partition, count int) {
	m.r.tell("node %s is stopped, and its broker gets %d records for %v", m, count, p)
	for range count {
		rec := m.r.newRecord(p, 100)
		rec.past = m
		err := m.produce(brokerPort, rec)
		if errors.Is(err, kerr.MessageTooLarge) {
			continue // a broker refuses records while it frees the segments of an emptied topic
		}

		m.r.must(err)
		m.r.counts.WrittenPast++
	}
}

// otherFiles are ways in which a broker's file differs.
var otherFiles = []map[string]string{
	{"message.max.bytes": "1000"},
	{"log.retention.ms": "1000"},
	{"log.retention.bytes": "1"},
	{"log.cleanup.policy": "compact"},
	{"log.message.timestamp.type": "LogAppendTime"},
}

// changeSettings restarts a broker with another file, or sets it up anew with one.
func (r *round) changeSettings(m *machine, rnd *rand.Rand) {
	settings := otherFiles[rnd.IntN(len(otherFiles))]
	if slices.ContainsFunc(r.machines, func(other *machine) bool { return other != m && other.settings != nil }) {
		settings = otherFiles[0] // the retention of a majority would be the cluster's
	}
	if r.plan.Authorizer && rnd.IntN(2) == 0 {
		settings = map[string]string{"authorizer.class.name": ""}
	}

	r.tell("broker %s starts with %v", m, settings)
	r.stopForChange(m, rnd)
	m.settings = settings
	if rnd.IntN(3) == 0 {
		r.tell("it has a new disk")
		r.replaceDisk(m, m.newDisk())
	}
	m.start()
}

// replaceDisks gives one broker after the other an empty disk, as soon as a settled status tolerates a failure.
func (r *round) replaceDisks(rnd *rand.Rand) {
	tolerant := func() bool {
		failures, _ := r.claim()
		return failures >= 1
	}
	awaitTolerance := func() {
		if !r.await(healLimit, tolerant) {
			r.fail("healing", "no status tolerates a failure after %s\n%s", healLimit, r.problems())
		}
	}

	holders := r.holders()
	for _, i := range rnd.Perm(len(holders)) {
		m := holders[i]
		r.tell("broker %s gets a new disk", m)
		r.stopForChange(m, rnd)
		r.replaceDisk(m, m.newDisk())
		m.start()
		r.counts.NewDisks++

		r.pass(settleTime)
		awaitTolerance()
		r.checkTolerance()
		awaitTolerance() // the oracle may have restarted a node
	}
}
