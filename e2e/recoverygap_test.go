//go:build e2e

package e2e

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// gapRun is a cluster whose topics have one partition each.
type gapRun struct {
	*harness.Cluster
	t   *testing.T
	ctx context.Context
}

// TestRecoveryGap follows the gap of a recovery through the rest of a log's life on Kafka: consumers, lookups, a restart, new
// replicas, the comparison of the replicas, and the backup.
func TestRecoveryGap(t *testing.T) { followGap(t, harness.ClusterOpts{}) }

// TestRecoveryGapWithoutZstd has two brokers that cannot load that codec. Their replicas must equal those of the third.
func TestRecoveryGapWithoutZstd(t *testing.T) {
	r := followGap(t, harness.ClusterOpts{Prepare: func(t *testing.T, n *harness.Node) {
		if n.ID < 3 {
			n.Broker.ExtraFlags = append(n.Broker.ExtraFlags, "-DZstdNativePath="+filepath.Join(t.TempDir(), "missing"))
		}
	}})
	if lines := r.LogLines("refused-codecs"); len(lines) == 0 {
		t.Error("no broker has refused a codec")
	}
}

// TestWrittenGapThroughAnUpgrade begins with logs that release 1.5.0 has ended in a gap.
func TestWrittenGapThroughAnUpgrade(t *testing.T) {
	followGap(t, harness.ClusterOpts{Program: harness.OlderBinary(t, harness.TenthRelease)})
}

// followGap upgrades the cluster after the recovery, if it begins with another program.
func followGap(t *testing.T, opts harness.ClusterOpts) *gapRun {
	ctx, cancel := context.WithTimeout(t.Context(), 7*time.Minute)
	defer cancel()
	settings := []string{"backup.to=" + t.TempDir(), "backup.key_file=none"}
	opts.Settings = func(*harness.Node) []string { return settings }
	c := harness.NewClusterWith(t, opts)
	r := &gapRun{Cluster: c, t: t, ctx: ctx}
	survivor := c.Node(1)
	topics := []string{"plain", "compacted", "transactional", "empty"}
	_, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, survivor.KafkaAddr(), &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 30_000,
		Topics: []kmsg.CreateTopicsRequestTopic{harness.NewTopic("plain", 1), harness.NewTopic("compacted", 1, "cleanup.policy", "compact"),
			harness.NewTopic("transactional", 1), harness.NewTopic("empty", 1)}})
	r.must(err)
	r.must(shares.Configure(ctx, survivor.KafkaAddr(), "queue", "share.auto.offset.reset", "earliest"))
	r.write(c.Bootstrap(), "old", topics[:3]...)
	c.WaitHealthy()

	survivor.StopProxy(t)
	r.write(c.Bootstrap()[1:], "lost", topics...)
	c.Lose(c.Node(2))
	c.Lose(c.Node(3))
	gaps := survivor.Recover(t)
	survivor.StartProxy(t)
	survivor.Must(t, "status", "--wait", "2m")
	if opts.Program != nil {
		r.upgrade(survivor)
	} else {
		r.wantOldEnds(survivor, gaps)
	}

	for _, timestamp := range []int64{0, time.Now().UnixMilli()} {
		if offset, err := harness.ListOffset(ctx, survivor.KafkaAddr(), "empty", 0, timestamp); err != nil || offset != -1 {
			t.Errorf("in a log without records, the time %d is at offset %d: %v", timestamp, offset, err)
		}
	}
	r.write(c.Bootstrap()[:1], "new", topics...)
	check := func(when string) {
		for _, topic := range topics {
			r.wantRecords(when, topic, gaps[topic][0])
		}
	}
	check("after the recovery")
	r.wantQueue("plain", "old", "new")

	c.KillNode(1)
	c.RestartNode(1)
	survivor.Must(t, "status", "--wait", "2m")
	check("after a restart")

	c.GrowAfterRecovery(survivor)
	c.Verify()
	survivor.Must(t, "drain", "1")
	check("on the new replicas")
	survivor.Must(t, "undrain", "1")

	survivor.Must(t, "backup", "now")
	survivor.Must(t, "restore", "--topic", "plain", "--as", "copy", "--yes")
	r.wantRecords("in the backup", "copy", gaps["plain"][0])
	if lines := c.LogLines("quarantine"); len(lines) > 0 {
		t.Errorf("a replica was quarantined: %s", lines[0])
	}
	return r
}

func (r *gapRun) upgrade(survivor *harness.Node) {
	survivor.StopProxy(r.t)
	for _, n := range r.Nodes {
		n.Bin = harness.LockstepBinary(r.t)
	}
	survivor.StartProxy(r.t)
	survivor.Must(r.t, "status", "--wait", "2m")
}

// wantOldEnds checks that no gap is visible before a record follows it.
func (r *gapRun) wantOldEnds(survivor *harness.Node, gaps map[string][]harness.Gap) {
	const latest = -1
	for topic, gap := range gaps {
		if end, err := harness.ListOffset(r.ctx, survivor.KafkaAddr(), topic, 0, latest); err != nil || end != gap[0].From {
			r.t.Errorf("%s ends at offset %d, want %d: %v", topic, end, gap[0].From, err)
		}
	}
}

func (r *gapRun) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *gapRun) client(addrs []string, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(harness.ClientOpts(addrs), opts...)...)
	r.must(err)
	return cl
}

// write appends one record to each topic, with the value as its key.
func (r *gapRun) write(addrs []string, value string, topics ...string) {
	for _, topic := range topics {
		var opts []kgo.Opt
		transactional := topic == "transactional"
		if transactional {
			opts = append(opts, kgo.TransactionalID(value))
		}
		cl := r.client(addrs, opts...)
		if transactional {
			r.must(cl.BeginTransaction())
		}
		r.must(cl.ProduceSync(r.ctx, &kgo.Record{Topic: topic, Key: []byte(value), Value: []byte(value)}).FirstErr())
		if transactional {
			r.must(cl.EndTransaction(r.ctx, kgo.TryCommit))
		}
		cl.Close()
	}
}

// wantRecords reads a topic from its start, and from the position of a consumer that has read the lost record.
func (r *gapRun) wantRecords(when, topic string, gap harness.Gap) {
	r.t.Helper()
	for from, want := range map[int64][]string{0: {"old", "new"}, gap.From + 1: {"new"}} {
		if topic == "empty" {
			want = []string{"new"}
		}
		cl := r.client(r.Bootstrap()[:1], kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
			kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(from)}}))
		got, last := r.readUntilNew(cl)
		if !slices.Equal(got, want) || last < gap.From+gap.Length {
			r.t.Errorf("%s, %s has %q from offset %d, and the last at %d; want %q, after the gap %+v", when, topic, got, from, last, want, gap)
		}
	}
}

func (r *gapRun) wantQueue(topic string, want ...string) {
	r.t.Helper()
	if got, _ := r.readUntilNew(r.client(r.Bootstrap()[:1], kgo.ShareGroup("queue"), kgo.ConsumeTopics(topic))); !slices.Equal(got, want) {
		r.t.Errorf("a share group gets %q, want %q", got, want)
	}
}

// readUntilNew closes the client.
func (r *gapRun) readUntilNew(cl *kgo.Client) (values []string, lastOffset int64) {
	r.t.Helper()
	defer cl.Close()
	for !slices.Contains(values, "new") {
		fetches := cl.PollFetches(r.ctx)
		r.must(fetches.Err())
		for _, record := range fetches.Records() {
			values = append(values, string(record.Value))
			lastOffset = record.Offset
		}
	}
	return values, lastOffset
}
