//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

const (
	groupMembers    = 5
	groupPartitions = 24
	groupSession    = 6 * time.Second // group.min.session.timeout.ms
	resumeWithin    = groupSession + 5*time.Second
)

// TestCoordinatorKills kills the node that coordinates a consumer group of five
// over 24 partitions, proxy and broker, again and again (E2E_ROUNDS times). No
// committed offset may ever go back or be gone, the group must go on within its session
// timeout and 5 s, and no record may be skipped. The generation must not change, unless a
// member gave its session up because it asked the dead node for the coordinator twice in a row.
func TestCoordinatorKills(t *testing.T) {
	rounds := harness.EnvInt(t, "E2E_ROUNDS", 3)
	c := harness.SharedCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(4+rounds)*2*time.Minute)
	defer cancel()
	const topic, group = "coordinated", "group-of-five"
	c.CreateTopic(c.Node(1), topic, groupPartitions)
	w := harness.StartWorkload(t, c.Bootstrap(), topic, groupPartitions, 100*time.Millisecond, "p1")
	g := startGroup(t, c, topic, group, groupPartitions)
	g.waitProcessed(ctx, "at first", time.Now(), time.Minute)

	harness.WaitFor(t, "a balanced group", time.Minute, func(context.Context) error { return g.balanced() })

	var pauses []time.Duration
	began := g.generations()
	for round := range rounds {
		victim := g.coordinator(ctx)
		died := time.Now()
		c.KillNode(victim)
		checkUnlisted(c, topic, victim)
		pause := g.waitProcessed(ctx, fmt.Sprintf("after kill %d, of node %d", round+1, victim), died, time.Minute)
		pauses = append(pauses, pause)
		t.Logf("kill %d: node %d coordinated; every partition was read and committed after %s", round+1, victim, harness.Ms(pause))
		harness.WantPause(t, "the group", pause, resumeWithin)
		c.RestartNode(victim)
		c.WaitHealthy()
		harness.WaitFor(t, "a balanced group", time.Minute, func(context.Context) error { return g.balanced() })
		now, gaveUp := g.generations(), g.gaveUp.Swap(false)
		if now != began && !gaveUp {
			t.Errorf("kill %d: the members were %s and are %s", round+1, began, now)
		}
		began = now
	}
	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.StopProducing(flush); err != nil {
		t.Errorf("wait for the last answers: %v", err)
	}
	g.waitAll(ctx, w.H.Ends())
	reads := g.stop()
	c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Nodes, topic, groupPartitions), groupPartitions).Report(t)
	c.Verify()
	sent, acked := w.H.Counts()
	t.Logf("%d kills: pauses median %s, all %s; %d records sent, %d acknowledged, %d processed twice or more; offsets were read %d times, none went back",
		rounds, harness.Ms(harness.Median(slices.Clone(pauses))), list(pauses), sent, acked, g.repeats, reads)
}

// checkUnlisted checks that the first Metadata with new leaders does not list the dead node.
// Clients do not ask again, and would keep waiting for it.
func checkUnlisted(c *harness.Cluster, topic string, dead int) {
	c.T.Helper()
	harness.WaitFor(c.T, "new leaders", time.Minute, func(ctx context.Context) error {
		md, err := harness.Metadata(ctx, c.Node(dead%len(c.Nodes)+1).KafkaAddr(), topic)
		if err != nil {
			return err
		}
		for _, p := range md.Topics[0].Partitions {
			if p.Leader < 0 || int(p.Leader) == dead {
				return fmt.Errorf("the leader of partition %d is %d", p.Partition, p.Leader)
			}
		}
		if len(md.Brokers) == len(c.Nodes) {
			c.T.Errorf("Metadata names new leaders and still lists node %d", dead)
		}
		return nil
	})
}
