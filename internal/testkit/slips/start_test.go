package slips

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/testkit/testdir"
)

const (
	// patientTimeout is the timeout of Kafka's admin client.
	patientTimeout = 30 * time.Second
	// readyEvery is how often a script asks whether the nodes are ready, and earlyEvery how often a client does not wait for that.
	readyEvery = 5 * time.Millisecond
	earlyEvery = 400 * time.Millisecond
)

// A cluster that is only starting gives no permanent error and no wrong answer. Once every node is ready, it serves each request.
func TestFirstRequests(t *testing.T) {
	three := cluster{Nodes: 3, Groups: 1, UsersSettings: true, Authorizer: true}
	witnessed := cluster{Nodes: 3, Groups: 1, UsersSettings: true, Witness: true}
	majority := []string{"raft.bootstrap_quorum=majority"}

	for name, c := range map[string]struct {
		cluster
		sets  []string
		start func(*firstClients)
	}{
		"all nodes start together": {three, nil, startLastAfter(0)},
		"the others wait for one":  {three, nil, startLastAfter(3 * time.Second)},
		"a majority begins":        {three, majority, startLastAfter(6 * time.Second)},
		"the witness is late":      {witnessed, majority, startLastAfter(6 * time.Second)},
		"one node grows to three":  {three, []string{"raft.founders=1"}, growToThree},
		"a node restarts alone":    {three, nil, restartWithoutThird},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "all nodes start together" {
				t.Skip("long: starts whole nodes")
			}

			dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
			synctest.Test(t, func(t *testing.T) {
				r := newRound(t, fromEnvironment(t, "SIM_SEED", 1), plan{cluster: c.cluster, sets: c.sets}, dir)
				defer r.close(artifacts)
				f := &firstClients{round: r}
				defer f.wg.Wait()
				c.start(f)
			})
		})
	}
}

func startLastAfter(delay time.Duration) func(*firstClients) {
	return func(f *firstClients) {
		f.machines[0].start()
		f.machines[1].start()
		f.sendEarlyFor(delay)
		f.machines[2].start()
		f.sendUntilReady()
		f.sendToAll(served)
	}
}

// growToThree has nodes that are ready while they join. Until then they are not listed, and a topic that needs them waits.
func growToThree(f *firstClients) {
	for _, m := range f.machines {
		m.start()
	}
	f.awaitReady(f.machines[0])
	for _, m := range f.machines[1:] {
		f.tell("%s", f.machines[0].admin(http.MethodPost, fmt.Sprintf("/members?order=add&node=%s&address=%s", m, m.address(7400))))
	}

	f.awaitReady(f.machines...)
	f.sendToAll(joining)
}

// restartWithoutThird restarts two nodes of an old cluster, one after the other. The third stays down.
func restartWithoutThird(f *firstClients) {
	f.begin()
	f.oldTopic = topics[0].name
	for _, m := range f.machines {
		m.stop()
	}

	f.machines[0].start()
	f.sendEarlyFor(2 * time.Second)
	f.machines[1].start()
	f.sendUntilReady()
	f.sendToAll(served)
}

// A stage says what a client may expect.
type stage int

const (
	early   stage = iota // it may get a retriable error, or lose its connection
	joining              // every node is ready, but some are not members yet
	served               // every running node is ready
)

// firstClients are the applications that start together with their cluster.
type firstClients struct {
	*round
	oldTopic string // exists before the nodes start, if it is set
	sent     int
	wg       sync.WaitGroup
}

// isReady also checks that a ready node has finished its start.
func (m *machine) isReady() bool {
	ready := !strings.Contains(string(m.admin(http.MethodGet, "/readyz")), "[-]")
	if level := m.node.Status().FeatureLevel; ready && level == 0 {
		m.r.t.Errorf("node %s is ready without a feature level", m)
	}
	return ready
}

func (f *firstClients) awaitReady(machines ...*machine) {
	waiting := slices.Clone(machines)
	for began := time.Now(); ; <-time.After(readyEvery) {
		waiting = slices.DeleteFunc(waiting, (*machine).isReady)
		if len(waiting) == 0 {
			return
		}
		if time.Since(began) > time.Minute {
			f.fail("ready", "the nodes are not ready after a minute\n%s", f.problems())
		}
	}
}

func (f *firstClients) sendEarlyFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(earlyEvery) {
		f.sendToAll(early)
	}
}

func (f *firstClients) sendUntilReady() {
	ctx, cancel := context.WithCancel(f.t.Context())
	var sender sync.WaitGroup
	defer sender.Wait()
	defer cancel()

	sender.Go(func() {
		for ctx.Err() == nil {
			f.sendToAll(early)
			select {
			case <-time.After(earlyEvery):
			case <-ctx.Done():
			}
		}
	})
	f.awaitReady(f.running()...)
}

// sendToAll sends every first request to every running node, each on a connection of its own. It does not wait for responses.
func (f *firstClients) sendToAll(at stage) {
	for _, m := range f.running() {
		if m.witness {
			continue
		}

		f.sent++
		p := probe{m: m, at: at, name: fmt.Sprint("first-", f.sent), oldTopic: f.oldTopic, brokers: len(f.running())}
		if f.plan.Witness {
			p.brokers--
		}
		sent := time.Since(f.began)
		for name, send := range firstRequests {
			f.wg.Go(func() {
				if err := send(p); err != nil && (at != early || !mayRetry(err)) {
					f.t.Errorf("%s, sent to node %s after %s (stage %d): %v", name, m, sent, at, err)
				}
			})
		}
	}
}
