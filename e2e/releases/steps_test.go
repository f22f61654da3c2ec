//go:build e2e

package releases

import (
	"maps"
	"slices"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// A part has stopped if it does not continue, and no other part has begun to for this long. Lockstep's time is longer, so that
// a client whose own timeout is close to Kafka's time cannot pass on one side and fail on the other by chance.
const (
	kafkaLimit    = 25 * time.Second
	lockstepLimit = 75 * time.Second
)

// cluster is three machines, with Kafka alone or with Lockstep. Machine 1 has the coordinators. start, undrain and
// replace return when all replicas are complete, and each machine leads its share of the partitions.
type cluster interface {
	kill(id int)
	stop(id int)
	start(id int)
	drain(id int)
	undrain(id int)
	replace(id int)
}

// step is a change of the cluster. It calls observe wherever the clients must continue.
type step struct {
	name string
	run  func(r *run)
}

// The names of what precedes all steps.
const (
	plainBroker = "plain broker"
	migration   = "migration"
)

const deletedTopic = "deleted topic"

var allSteps = []step{
	// The drain comes first, so that even a client whose partitions are all on machine 1 knows the other machines at the kill.
	{"drain", func(r *run) {
		r.cluster.drain(1)
		r.observe()
		r.cluster.undrain(1)
		r.observe()
	}},
	{"kill", func(r *run) {
		r.cluster.kill(1)
		r.observe()
		r.countRequests()
		r.cluster.start(1)
		r.observe()
	}},
	{"rolling restart", func(r *run) {
		for id := 1; id <= 3; id++ {
			r.cluster.stop(id)
			r.cluster.start(id)
		}
		r.observe()
	}},
	{"replaced machine", func(r *run) {
		r.cluster.replace(2)
		r.observe()
		r.countRequests()
	}},
	{deletedTopic, func(r *run) {
		r.avoidPeriodicRefresh()
		r.fleet.deleteSecondTopics()
		// Some consumers stall only when they have noticed the deletion, so the count comes first.
		r.countRequests()
		r.observe()
	}},
	{"topic created again", func(r *run) {
		if !r.fleet.deleted {
			r.avoidPeriodicRefresh()
			r.fleet.deleteSecondTopics()
		}
		r.fleet.createSecondTopics()
		r.observe()
		r.countRequests()
	}},
}

// outcome is what the clients did on one cluster.
type outcome struct {
	Stopped  map[string]map[part]string        // by step, with the last words
	Requests map[string]map[part]requestCounts // by step, while idle
	Losses   map[part]string
}

func (o *outcome) stoppedIn(step string, p part) bool {
	_, stopped := o.Stopped[step][p]
	return stopped
}

// excuses reports whether a part need not continue on Lockstep, given this outcome on Kafka.
func (o *outcome) excuses(step string, p part) bool {
	return o.stoppedIn(step, p) || p.intermittentIn(step)
}

// run takes the applications through the steps on one cluster.
type run struct {
	outcome
	t       *testing.T
	cluster cluster
	fleet   *fleet
	step    string
	kafka   *outcome      // the oracle; nil in the run on Kafka
	stopped map[part]bool // at the last observation, so that nobody waits for them again
}

// runSteps returns what the clients did. migrate makes the cluster out of a plain broker.
func runSteps(t *testing.T, programs []program, steps []step, kafka *outcome, migrate func(onPlainBroker func([]string)) cluster) *outcome {
	r := &run{t: t, kafka: kafka, Stopped: map[string]map[part]string{}, Requests: map[string]map[part]requestCounts{}}
	r.cluster = migrate(func(addrs []string) {
		r.step = plainBroker
		r.fleet = startFleet(t, programs, addrs, time.Second)
		r.observe()
		r.fleet.awaitCommits()
		r.step = migration
	})
	r.observe()

	for _, s := range steps {
		r.step = s.name
		s.run(r)
	}
	r.Losses = r.fleet.losses(r.fleet.finish())
	return &r.outcome
}

// observe records the parts that do not continue from now on.
func (r *run) observe() {
	limit := lockstepLimit
	if r.kafka == nil && r.step != plainBroker {
		limit = kafkaLimit
	}
	began := time.Now()
	stopped, slowest := r.fleet.stopped(began, limit, r.awaits)
	r.t.Logf("%s %s: waited %s, last for %q; stopped: %q", began.Format(time.TimeOnly), r.step, time.Since(began).Round(time.Second),
		slowest, slices.Sorted(maps.Keys(stopped)))

	if r.Stopped[r.step] == nil {
		r.Stopped[r.step] = map[part]string{}
	}
	maps.Copy(r.Stopped[r.step], stopped)
	r.stopped = map[part]bool{}
	for p := range stopped {
		r.stopped[p] = true
	}
}

// awaits reports whether observe must give a part its time. On Lockstep that is every part that continued on Kafka, unless it
// has failed the test already.
func (r *run) awaits(p part) bool {
	if r.kafka == nil {
		return !r.stopped[p] && (r.step == plainBroker || !p.intermittentIn(r.step))
	}
	for step := range r.Stopped {
		if r.stopped[p] && r.stoppedIn(step, p) && !r.kafka.excuses(step, p) {
			return false
		}
	}
	return !r.kafka.excuses(r.step, p) || r.step == plainBroker && !r.kafka.stoppedIn(r.step, p)
}

// avoidPeriodicRefresh puts the steps with the second topics between two periodic refreshes of the clients' metadata, which come
// every five minutes from their start. A refresh while a topic is deleted stops librdkafka 1.9.2 to 2.1.0 on any cluster. A refresh
// after its creation would let a client pass on Kafka by chance, so the observation there ends before it.
func (r *run) avoidPeriodicRefresh() {
	const period, slowestStart, bothSteps = 5 * time.Minute, 20 * time.Second, 150 * time.Second
	running := time.Since(r.fleet.began)
	last := (running + bothSteps).Truncate(period)
	harness.Pause(r.t.Context(), last+slowestStart-running)
	if r.kafka == nil {
		r.fleet.observeUntil = r.fleet.began.Add(last + period)
	}
}

func (r *run) countRequests() {
	counts := r.fleet.countIdleRequests()
	if !slices.ContainsFunc(slices.Collect(maps.Values(counts)), func(c requestCounts) bool { return c["Fetch"] > 0 }) {
		r.t.Errorf("%s: the capture has seen no Fetch", r.step)
	}
	r.Requests[r.step] = counts
}
