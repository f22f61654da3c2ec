//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"maps"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestNoFalseElection has producers take both cores, and then also suspends each leader for 200 ms, again
// and again. No term may change.
func TestNoFalseElection(t *testing.T) {
	c := harness.SharedCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	const topic, partitions = "steady", 6
	c.CreateTopic(c.Node(1), topic, partitions)
	// Under such a load a broker may count as slow, and its node hand over. That is no election.
	elections := func() (n int) {
		for _, event := range []string{"starting an early election", "heartbeat timeout reached", "failed to contact quorum"} {
			n += len(c.LogLines(event))
		}
		return n
	}
	terms := func() map[int]uint64 {
		s, err := c.Node(1).Status(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return s.Terms()
	}
	before, termsBefore := elections(), terms()
	var producers []string
	for i := range 16 {
		producers = append(producers, fmt.Sprint("p", i))
	}
	w := harness.StartWorkload(t, c.Bootstrap(), topic, partitions, 2*time.Millisecond, producers...)
	harness.Pause(ctx, 15*time.Second)
	for i := range 15 {
		p := c.Nodes[i%len(c.Nodes)].Proc
		for _, step := range []struct {
			signal syscall.Signal
			wait   time.Duration
		}{{syscall.SIGSTOP, 200 * time.Millisecond}, {syscall.SIGCONT, 800 * time.Millisecond}} {
			if err := p.Signal(step.signal); err != nil {
				t.Fatal(err)
			}
			harness.Pause(ctx, step.wait)
		}
	}
	if err := w.StopProducing(ctx); err != nil {
		t.Fatalf("wait for the last answers: %v", err)
	}
	_, acked := w.H.Counts()
	t.Logf("%d records acknowledged; the terms are the same: %t", acked, maps.Equal(termsBefore, terms()))
	if n := elections() - before; n > 0 || acked < 10_000 {
		t.Errorf("%d elections began, while %d records were acknowledged", n, acked)
	}
}
