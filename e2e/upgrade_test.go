//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestRollingUpgrade begins with three nodes of the previous release (harness.PreviousRelease, or
// UPGRADE_FROM) and puts this one in their place, one after the other, by planned
// stops and under load. In between, when builds are mixed, the leader of a partition
// is killed, broker and proxy. Nothing is lost, repeated or refused for good. The members
// of a consumer group go on all the while: no offset goes back, and in the end they
// stay in one generation.
func TestRollingUpgrade(t *testing.T) {
	harness.LockstepBinary(t) // or it would be compiled while a node is stopped
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: harness.OlderBinary(t, harness.EnvOr("UPGRADE_FROM", harness.PreviousRelease))})
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	defer cancel()
	const topic, partitions = "upgrade", 6
	c.CreateTopic(c.Node(1), topic, partitions)
	quick := []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond })}
	w := harness.StartWorkloadWith(t, quick, c.Bootstrap(), topic, partitions, 10*time.Millisecond, "p1")
	if err := w.H.WaitAcks(ctx, partitions, time.Time{}, 50); err != nil {
		t.Fatal(err)
	}
	small := startSmallProducers(t, c, time.Second)
	g := startGroup(t, c, topic, "upgraded", partitions)
	g.waitProcessed(ctx, "at first", time.Now(), time.Minute)
	f := &failover{c: c, w: w, topic: topic, partitions: partitions}
	var gaps []time.Duration
	for i, n := range c.Nodes {
		f.inService(ctx, t)
		stopped := time.Now()
		n.StopProxy(t)
		n.Bin = harness.LockstepBinary(t)
		n.StartProxy(t)
		c.WaitHealthy()
		if err := w.H.WaitAcks(ctx, partitions, time.Now(), 20); err != nil {
			t.Fatalf("after the upgrade of node %d: %v", n.ID, err)
		}
		gaps = append(gaps, longestPause(w.H, stopped))
		if i == len(c.Nodes)-1 {
			break
		}
		victim, led := f.chooseVictim()
		f.lastVictim = victim
		c.KillNode(victim)
		if err := w.H.WaitAcks(ctx, partitions, time.Now(), 20); err != nil {
			t.Fatalf("after the kill of node %d, with %d nodes upgraded: %v", victim, i+1, err)
		}
		c.RestartNode(victim)
		c.WaitHealthy()
		t.Logf("with %d nodes upgraded, node %d, leader of partitions %v, was killed and came back", i+1, victim, led)
	}
	t.Logf("longest pause of any partition while each node was upgraded: %s; worst %s", list(gaps), harness.Ms(slices.Max(gaps)))
	harness.WantPause(t, "producers", slices.Max(gaps), worstGap)
	small.waitMerged()
	waitTransactions(t, c)
	g.joinOnce(ctx)
	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.StopProducing(flush); err != nil {
		t.Fatalf("wait for the last answers: %v", err)
	}
	small.finish(flush)
	g.waitAll(ctx, w.H.Ends())
	g.stop()
	if err := w.WaitConsumed(flush); err != nil {
		t.Errorf("consumer did not reach the last acknowledged record: %v", err)
	}
	c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
	c.Verify()
}

// longestPause returns the longest time since from for which one partition had no acknowledgement.
func longestPause(h *harness.History, from time.Time) (longest time.Duration) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	for _, times := range h.AckTimes {
		acks := slices.SortedFunc(slices.Values(times), time.Time.Compare)
		for i := 1; i < len(acks); i++ {
			if acks[i].After(from) {
				longest = max(longest, acks[i].Sub(acks[i-1]))
			}
		}
	}
	return longest
}

// joinOnce waits until all members are in one generation, and makes sure that no other follows.
func (g *consumers) joinOnce(ctx context.Context) {
	g.t.Helper()
	var last string
	since := time.Now()
	harness.WaitFor(g.t, "the members to join at the catalog's leader", 2*time.Minute, func(context.Context) error {
		if now := g.generations(); now != last {
			last, since = now, time.Now()
		}
		_, generation := g.clients[0].GroupMetadata()
		if n := strings.Count(last+",", fmt.Sprintf(" in %d,", generation)); generation < 1 || n != groupMembers || time.Since(since) < 15*time.Second {
			return fmt.Errorf("since %s the members are %s", time.Since(since).Round(time.Second), last)
		}
		return nil
	})
	g.waitProcessed(ctx, "after the upgrade", time.Now(), time.Minute)
}

// TestCommitThatStoppedOlderBuilds: an OffsetCommit with the longest retention stops all nodes of
// harness.FirstRelease, and again at every start. This build goes on from their data directories.
func TestCommitThatStoppedOlderBuilds(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: harness.OlderBinary(t, harness.FirstRelease), Begin: 1})
	const topic, group = "kept", "for-ever"
	n := c.Node(1)
	if err := harness.CreateTopic(t.Context(), n.KafkaAddr(), topic, 1, 1); err != nil {
		t.Fatal(err)
	}
	commit := &kmsg.OffsetCommitRequest{Version: 2, Group: group, Generation: -1, RetentionTimeMillis: math.MaxInt64,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 42}}}}}
	harness.WaitFor(t, "the older build to stop", time.Minute, func(ctx context.Context) error {
		if resp, err := harness.RawRoundTrip(ctx, n.KafkaAddr(), commit); n.Running() {
			return errors.Join(fmt.Errorf("it runs, and answers %+v", resp), err)
		}
		return nil
	})
	n.Bin = harness.LockstepBinary(t)
	n.StartProxy(t)
	c.WaitHealthy()
	harness.WaitFor(t, "the committed offset", time.Minute, func(ctx context.Context) error {
		resp, err := harness.RawCall[*kmsg.OffsetFetchResponse](ctx, n.KafkaAddr(), &kmsg.OffsetFetchRequest{Version: 2, Group: group})
		if err == nil && (len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].Offset != 42) {
			err = fmt.Errorf("%+v", resp)
		}
		return err
	})
}
