//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The released builds.
const (
	firstRelease = "17789a795de204cfb78330a8d5be76b9fd1b7347" // it knows no feature level
	lastRelease  = "5ecf3f428813275e8d307509ee8613b300963afd"

	lastReleaseLevel = 3 // the newest feature level that it knows
)

// TestRollingUpgrade begins with three nodes of an older build (lastRelease, or
// UPGRADE_FROM) and puts this one in their place, one after the other, by planned
// stops and under load. In between, when builds are mixed, the leader of a partition
// is killed, broker and proxy. Nothing is lost, repeated or refused for good. The members
// of a consumer group go on all the while: no offset goes back, and in the end they
// stay in one generation.
func TestRollingUpgrade(t *testing.T) {
	c := newClusterWith(t, clusterOpts{program: olderBinary(t, envOr("UPGRADE_FROM", lastRelease))})
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	defer cancel()
	const topic, partitions = "upgrade", 6
	c.createTopic(c.node(1), topic, partitions)
	quick := []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond })}
	w := startWorkloadWith(t, quick, c.bootstrap(), topic, partitions, 10*time.Millisecond, "p1")
	if err := w.h.waitAcks(ctx, partitions, time.Time{}, 50); err != nil {
		t.Fatal(err)
	}
	g := startGroup(t, c, topic, "upgraded", partitions)
	g.waitProcessed(ctx, "at first", time.Now(), time.Minute)
	f := &failover{c: c, w: w, topic: topic, partitions: partitions}
	var gaps []time.Duration
	for i, n := range c.nodes {
		f.inService(ctx, t)
		stopped := time.Now()
		n.stopProxy(t)
		n.bin = lockstepBinary(t)
		n.startProxy(t)
		c.waitHealthy()
		if err := w.h.waitAcks(ctx, partitions, time.Now(), 20); err != nil {
			t.Fatalf("after the upgrade of node %d: %v", n.id, err)
		}
		gaps = append(gaps, w.h.worstGap(f.all(), stopped, time.Now()))
		if i == len(c.nodes)-1 {
			break
		}
		victim, led := f.chooseVictim()
		f.lastVictim = victim
		c.killNode(victim)
		if err := w.h.waitAcks(ctx, partitions, time.Now(), 20); err != nil {
			t.Fatalf("after the kill of node %d, with %d nodes upgraded: %v", victim, i+1, err)
		}
		c.restartNode(victim)
		c.waitHealthy()
		t.Logf("with %d nodes upgraded, node %d, leader of partitions %v, was killed and came back", i+1, victim, led)
	}
	t.Logf("longest pause of any partition while each node was upgraded: %s; worst %s", list(gaps), ms(slices.Max(gaps)))
	if worst := slices.Max(gaps); worst > worstGap {
		t.Errorf("producing stood still for %s", ms(worst))
	}
	g.joinOnce(ctx)
	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.stopProducing(flush); err != nil {
		t.Fatalf("wait for the last answers: %v", err)
	}
	g.waitAll(ctx, w.h.ends())
	g.stop()
	if err := w.waitConsumed(flush); err != nil {
		t.Errorf("consumer did not reach the last acknowledged record: %v", err)
	}
	c.waitBrokersHold(c.nodes, topic, w.h.ends())
	w.h.check(c.readBrokers(c.nodes, topic, partitions), partitions).report(t)
	c.verify()
}

// joinOnce waits until all members are in one generation, and makes sure that no other follows.
func (g *consumers) joinOnce(ctx context.Context) {
	g.t.Helper()
	var last string
	since := time.Now()
	waitFor(g.t, "the members to join at the catalog's leader", 2*time.Minute, func(context.Context) error {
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

// olderBinary builds lockstep as it was at a commit of this repository.
func olderBinary(t *testing.T, commit string) *program {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("cannot run: this checkout does not have commit %s, from which to upgrade; fetch the whole history (%v %s)", commit, err, out)
	}
	dir, err := os.MkdirTemp("", "lockstep-old-*")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	bin := filepath.Join(dir, "lockstep")
	build := exec.Command("sh", "-c", `git archive "$1" | tar -x -C "$2" && cd "$2" && go build -o "$3" ./cmd/lockstep`, "sh", commit, dir, bin)
	build.Dir = ".."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the older lockstep: %v\n%s", err, out)
	}
	p := &program{path: bin}
	p.once.Do(func() {}) // it is built
	return p
}

// TestCommitThatStoppedOlderBuilds: an OffsetCommit with the longest retention stops all nodes of
// firstRelease, and again at every start. This build goes on from their data directories.
func TestCommitThatStoppedOlderBuilds(t *testing.T) {
	c := newClusterWith(t, clusterOpts{program: olderBinary(t, firstRelease), begin: 1})
	const topic, group = "kept", "for-ever"
	n := c.node(1)
	if err := createTopic(t.Context(), n.kafkaAddr(), topic, 1, 1); err != nil {
		t.Fatal(err)
	}
	commit := &kmsg.OffsetCommitRequest{Version: 2, Group: group, Generation: -1, RetentionTimeMillis: math.MaxInt64,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 42}}}}}
	waitFor(t, "the older build to stop", time.Minute, func(ctx context.Context) error {
		if resp, err := rawRoundTrip(ctx, n.kafkaAddr(), commit); n.running() {
			return errors.Join(fmt.Errorf("it runs, and answers %+v", resp), err)
		}
		return nil
	})
	n.bin = lockstepBinary(t)
	n.startProxy(t)
	c.waitHealthy()
	waitFor(t, "the committed offset", time.Minute, func(ctx context.Context) error {
		resp, err := rawCall[*kmsg.OffsetFetchResponse](ctx, n.kafkaAddr(), &kmsg.OffsetFetchRequest{Version: 2, Group: group})
		if err == nil && (len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].Offset != 42) {
			err = fmt.Errorf("%+v", resp)
		}
		return err
	})
}
