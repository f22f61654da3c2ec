//go:build e2e

package releases

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

const (
	// requestFactor is how many times as many requests an idle client may send to Lockstep as to Kafka.
	requestFactor = 3
	// occasionalRequests is the least that a client is taken to send to Kafka. A periodic refresh of its metadata, or a new
	// connection, may fall into the count on one cluster only.
	occasionalRequests = 4
)

// comparison is the outcomes of the same releases and steps on both clusters.
type comparison struct {
	releases        []release
	steps           []step
	kafka, lockstep *outcome
}

func namesOf(steps []step) []string {
	names := []string{plainBroker, migration}
	for _, s := range steps {
		names = append(names, s.name)
	}
	return names
}

// judge fails the test for everything that a client does worse on Lockstep.
func (c comparison) judge(t *testing.T) {
	for _, r := range c.releases {
		for _, step := range namesOf(c.steps) {
			for _, role := range c.stoppedOnlyOnLockstep(r, step) {
				t.Errorf("%s: %s continues on Kafka, and not on Lockstep: %s", step, r.part(role), c.lockstep.Stopped[step][r.part(role)])
			}
			for _, role := range c.busierOnLockstep(r, step) {
				p := r.part(role)
				t.Errorf("%s: %s sends these requests in %s while idle: %v on Lockstep, %v on Kafka", step, p, idleFor,
					c.lockstep.Requests[step][p], c.kafka.Requests[step][p])
			}
		}
		for _, role := range c.lostOnLockstep(r) {
			t.Errorf("%s: %s", r.part(role), c.lockstep.Losses[r.part(role)])
		}
	}
}

func (c comparison) stoppedOnlyOnLockstep(r release, step string) []string {
	return slices.DeleteFunc(r.roles(), func(role string) bool {
		return !c.lockstep.stoppedIn(step, r.part(role)) || c.kafka.excuses(step, r.part(role))
	})
}

// lostOnLockstep returns the roles that lost a record. Kafka excuses no producer, because with acks=1 it promises less than Lockstep.
func (c comparison) lostOnLockstep(r release) []string {
	return slices.DeleteFunc(r.roles(), func(role string) bool {
		return c.lockstep.Losses[r.part(role)] == "" || role != producer && role != secondProducer && c.kafka.Losses[r.part(role)] != ""
	})
}

// idleRoles leaves out the clients that had stopped on Kafka, which may send nothing there. It also leaves out the producer of a
// deleted topic, which is not idle if its last record came after the deletion.
func (c comparison) idleRoles(r release, step string) []string {
	return slices.DeleteFunc(r.roles(), func(role string) bool {
		return c.kafka.excuses(step, r.part(role)) || step == deletedTopic && role == secondProducer
	})
}

// busierOnLockstep returns the roles that send too many requests while they are idle.
func (c comparison) busierOnLockstep(r release, step string) []string {
	return slices.DeleteFunc(c.idleRoles(r, step), func(role string) bool {
		p := r.part(role)
		return c.lockstep.Requests[step][p].total() <= requestFactor*max(c.kafka.Requests[step][p].total(), occasionalRequests)
	})
}

// idleRequests adds up the requests of an application.
func (c comparison) idleRequests(r release, step string) (onKafka, onLockstep int) {
	for _, role := range c.idleRoles(r, step) {
		onKafka += c.kafka.Requests[step][r.part(role)].total()
		onLockstep += c.lockstep.Requests[step][r.part(role)].total()
	}
	return onKafka, onLockstep
}

func (o *outcome) logFailures(t *testing.T, steps []step) {
	logged := map[part]bool{}
	for _, step := range namesOf(steps) {
		for _, p := range slices.Sorted(maps.Keys(o.Stopped[step])) {
			if !logged[p] {
				t.Logf("%s: %s stops: %s", step, p, o.Stopped[step][p])
			}
			logged[p] = true
		}
	}
	for p, loss := range o.Losses {
		t.Logf("%s: %s", p, loss)
	}
}

// wantMostToContinue fails the test if the native cluster itself seems broken, because it would then excuse every failure.
func (o *outcome) wantMostToContinue(t *testing.T, applications int) {
	if stopped := o.Stopped[plainBroker]; len(stopped) > 0 {
		t.Errorf("these clients do not even work on a single broker: %v", stopped)
	}
	for step, stopped := range o.Stopped {
		for _, role := range []string{producer, consumer, transactions} {
			parts := slices.DeleteFunc(slices.Collect(maps.Keys(stopped)), func(p part) bool { return !strings.HasSuffix(string(p), " "+role) })
			if len(parts) > max(applications/2, 2) {
				t.Errorf("%s: Kafka is no oracle, because so many clients stop on it: %q", step, parts)
			}
		}
	}
}
