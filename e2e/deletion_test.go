//go:build e2e

package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// deleting is a cluster of one Raft group whose topics have one partition.
type deleting struct {
	*harness.Cluster
	t   *testing.T
	ctx context.Context
}

func newDeleting(t *testing.T, program *harness.Program) deleting {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	return deleting{t: t, ctx: ctx, Cluster: harness.NewClusterWith(t, harness.ClusterOpts{Groups: 1, Program: program,
		Prepare: func(t *testing.T, n *harness.Node) {
			compactsAtOnce(t, n)
			n.Broker.Settings = append(n.Broker.Settings, "log.initial.task.delay.ms=300")
		},
		Settings: func(n *harness.Node) []string {
			return []string{"broker.log_dirs=" + n.Broker.DataDir(), "raft.snapshot_bytes=1MiB", "raft.log_retain_bytes=1MiB",
				"raft.leader_rebalance_delay=1h", "recovery.scrub_interval=5s"}
		}})}
}

// fill creates a topic, and writes n batches of one record.
func (d deleting) fill(topic string, n int, settings ...string) {
	d.t.Helper()
	createWith(d.ctx, d.t, d.Node(1).KafkaAddr(), topic, settings...)
	d.WaitLed(topic, 1)
	var records []kgo.Record
	for i := range n {
		records = append(records, kgo.Record{Key: []byte(strconv.Itoa(i)), Value: fmt.Append(nil, "value ", i)})
	}
	d.write(topic, records...)
}

func (d deleting) write(topic string, records ...kgo.Record) {
	d.t.Helper()
	cl, err := kgo.NewClient(append(harness.ClientOpts(d.Bootstrap()), kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))...)
	if err != nil {
		d.t.Fatal(err)
	}
	defer cl.Close()
	for i := range records {
		if err := cl.ProduceSync(d.ctx, &records[i]).FirstErr(); err != nil {
			d.t.Fatal(err)
		}
	}
}

func (d deleting) alter(topic, name, value string) {
	d.t.Helper()
	alterTopic(d.t, d.ctx, d.Node(1), topic, 0, map[string]string{name: value})
}

// logStart is what consumers are told.
func (d deleting) logStart(ctx context.Context, topic string) (int64, error) {
	var errs error
	for _, n := range d.Nodes {
		start, err := startOffset(ctx, n.KafkaAddr(), topic, 0)
		if err == nil {
			return start, nil
		}
		errs = errors.Join(errs, err)
	}
	return 0, errs
}

// lead makes a node the leader, and waits until it serves the topics.
func (d deleting) lead(n *harness.Node, topics ...string) {
	d.t.Helper()
	harness.WaitFor(d.t, fmt.Sprintf("node %d to lead", n.ID), time.Minute, func(ctx context.Context) (err error) {
		for _, topic := range topics {
			if _, err = startOffset(ctx, n.KafkaAddr(), topic, 0); err != nil {
				out, refused := n.CLI(ctx, "transfer", "--group", "0", "--to", strconv.Itoa(n.ID))
				return errors.Join(err, refused, errors.New(out))
			}
		}
		return nil
	})
}

// startsEverywhere checks the log starts through each node, and on its broker.
func (d deleting) startsEverywhere(want map[string]int64) {
	d.t.Helper()
	for _, n := range d.Nodes {
		for topic, start := range want {
			d.lead(n, topic)
			if got, err := startOffset(d.ctx, n.KafkaAddr(), topic, 0); err != nil || got != start {
				d.t.Errorf("through node %d, %s starts at %d, want %d: %v", n.ID, topic, got, start, err)
			}
			harness.WaitFor(d.t, fmt.Sprintf("%s to start at %d on broker %d", topic, start, n.ID), 30*time.Second, func(ctx context.Context) error {
				got, err := startOffset(ctx, n.Broker.Addr(), topic, 0)
				if err == nil && got != start {
					err = fmt.Errorf("it starts at %d", got)
				}
				return err
			})
		}
	}
}

// hasKey reports whether a broker has the first record of fill or a tombstone, and whether it has the former.
func (d deleting) hasKey(ctx context.Context, n *harness.Node, topic string) (record, value bool, err error) {
	all, err := harness.ReadBroker(ctx, n.Broker.Addr(), topic, 1)
	for _, r := range all[0] {
		value = value || r.Value == "value 0"
		record = record || value || r.Value == ""
	}
	return record, value, err
}

// TestDeletionIsReplicated stops node 3 while its broker runs. Meanwhile a retention is raised, a topic
// is purged, a compacted one is erased, and a key is deleted and its tombstone cleaned away. Afterwards
// every node serves the same.
func TestDeletionIsReplicated(t *testing.T) {
	d := newDeleting(t, nil)
	away := d.Node(3)
	d.fill("purged", 20)
	d.fill("erased", 20, "cleanup.policy", "compact")
	d.fill("keyed", 5, "cleanup.policy", "compact", "delete.retention.ms", "1000", "segment.ms", "1000", "min.cleanable.dirty.ratio", "0.001")
	d.fill("raised", 0, "retention.ms", "3600000")
	expires := time.Now().Add(30 * time.Second)
	d.write("raised", kgo.Record{Value: []byte("stays"), Timestamp: expires.Add(-time.Hour)})
	d.WaitBrokersHold(d.Nodes, "raised", map[int32]int64{0: 1})
	away.StopProxy(t)
	d.alter("raised", "retention.ms", "-1")
	if time.Now().After(expires) {
		t.Fatal("the machine is too slow: the record has expired before the retention was raised")
	}

	d.alter("purged", "retention.ms", "1000")
	harness.WaitFor(t, "the purge", time.Minute, func(ctx context.Context) error {
		if start, err := d.logStart(ctx, "purged"); err != nil || start < 20 {
			return fmt.Errorf("the log starts at %d: %w", start, err)
		}
		return nil
	})
	d.alter("purged", "retention.ms", "604800000")
	d.alter("erased", "cleanup.policy", "delete")
	deleteThrough(t, d.ctx, d.Cluster, "erased", 0, 20, 0)
	d.alter("erased", "cleanup.policy", "compact")

	d.write("keyed", kgo.Record{Key: []byte("0")})
	noise, written := make([]byte, 400_000), 0
	_, _ = rand.Read(noise) // never fails
	harness.WaitFor(t, "the tombstone to leave the brokers and the Raft log", 3*time.Minute, func(ctx context.Context) error {
		d.write("keyed", kgo.Record{Key: []byte("other"), Value: noise})
		written++
		for _, n := range d.Others(away.ID) {
			if record, _, err := d.hasKey(ctx, n, "keyed"); record || err != nil {
				return fmt.Errorf("broker %d has it: %w", n.ID, err)
			}
		}
		if written < 40 || time.Since(expires) < 3*time.Second {
			return errors.New("too early")
		}
		return nil
	})

	away.StartProxy(t)
	d.lead(away, "keyed")
	if len(away.LogLines("a key has the value at offset 0 on this broker, and no value")) == 0 {
		t.Error("node 3 did not miss the tombstone, or did not notice")
	}
	if _, value, err := d.hasKey(d.ctx, away, "keyed"); value || err != nil {
		t.Errorf("broker 3 has the deleted key: %v", err)
	}
	d.startsEverywhere(map[string]int64{"raised": 0, "purged": 20, "erased": 20})
	if lines := d.LogLines("it deleted records that the topic's settings keep"); len(lines) > 0 {
		t.Errorf("a broker has deleted by itself: %s", lines[0])
	}
	d.Verify()
	d.freed("purged")
	d.freed("erased")
	d.write("purged", kgo.Record{Value: []byte("after the purge")})
	brokersSay(d.Cluster, "purged", map[string]string{"retention.bytes": "-1"}, d.Nodes...)
	d.startsEverywhere(map[string]int64{"purged": 20})
}

// freed waits until no broker has a byte of a topic's records in its segments.
func (d deleting) freed(topic string) {
	d.t.Helper()
	harness.WaitFor(d.t, "the brokers to free the space of "+topic, 2*time.Minute, func(context.Context) error {
		for _, n := range d.Nodes {
			segments, err := filepath.Glob(filepath.Join(n.Broker.DataDir(), topic+"-0", "*.log"))
			if err != nil || len(segments) != 1 {
				return fmt.Errorf("broker %d has the segments %v: %w", n.ID, segments, err)
			}
			if info, err := os.Stat(segments[0]); err != nil || info.Size() > 0 {
				return fmt.Errorf("%s is not empty: %w", segments[0], err)
			}
		}
		return nil
	})
}

// TestUpgradeWithOtherLogStarts upgrades a cluster of 0.2.0, whose brokers have each deleted by their own clocks and settings. All
// brokers get one log start offset, and no record vanishes that has not expired, unless a majority has deleted it.
func TestUpgradeWithOtherLogStarts(t *testing.T) {
	d := newDeleting(t, harness.OlderBinary(t, harness.SecondRelease))
	d.fill("aged", 0, "retention.ms", "3600000", "message.timestamp.before.max.ms", "86400000")
	d.fill("purged", 20)
	d.fill("raised", 20)
	d.alter("raised", "retention.ms", "-1")
	// The first ten records expire in a moment. They share their segment with ten that do not.
	expires := time.Now().Add(10 * time.Second)
	for i := range 20 {
		d.write("aged", kgo.Record{Value: []byte("v"), Timestamp: expires.Add(time.Duration(i/10-1) * time.Hour)})
	}
	for topic, starts := range map[string][]int64{"aged": {8, 0, 4}, "purged": {20, 0, 20}, "raised": {0, 0, 20}} {
		d.WaitBrokersHold(d.Nodes, topic, map[int32]int64{0: 20})
		for i, start := range starts {
			if err := deleteRecords(d.ctx, d.Nodes[i].Broker.Addr(), topic, 0, start); err != nil {
				t.Fatal(err)
			}
		}
	}
	d.lead(d.Node(1), "aged", "purged", "raised")
	newer := *d.Node(1)
	newer.Bin = harness.LockstepBinary(t)
	if out, err := newer.CLI(d.ctx, "verify"); err == nil || !strings.Contains(out, "at 0 on node 2, at 20 on node 3") {
		t.Errorf("verify of this build, before the upgrade: %v\n%s", err, out)
	}
	<-time.After(time.Until(expires))

	final := map[string]int64{"aged": 10, "purged": 20, "raised": 0}
	upgradeAfterAFullStop(t, d.Cluster)
	d.WaitHealthyWithin(2 * time.Minute)
	waitLevel(d.Node(1), t, newestLevel)
	d.startsEverywhere(final)
	stop := d.watchLogStarts(final)
	for _, n := range d.Nodes {
		d.lead(n, "aged", "purged", "raised")
	}
	stop()
	d.Verify()
}

// watchLogStarts fails the test if a log start goes back, or above its final one.
func (d deleting) watchLogStarts(final map[string]int64) (stop func()) {
	ctx, cancel := context.WithCancel(d.ctx)
	var wg sync.WaitGroup
	for topic, most := range final {
		wg.Go(func() {
			var seen, answers int64
			for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
				start, err := d.logStart(ctx, topic)
				if err != nil {
					continue
				}
				if start < seen || start > most {
					d.t.Errorf("%s starts at %d, after %d; it must end at %d", topic, start, seen, most)
					return
				}
				seen, answers = start, answers+1
			}
			if answers == 0 {
				d.t.Errorf("no node told where %s starts", topic)
			}
		})
	}
	stop = func() { cancel(); wg.Wait() }
	d.t.Cleanup(stop)
	return stop
}
