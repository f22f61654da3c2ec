//go:build e2e

package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// acknowledged is a record, and when its producer was told.
type acknowledged struct {
	*kgo.Record
	at time.Time
}

// load writes to a topic until stop, which returns what was acknowledged.
func (s *site) load(topic string, partitions int32) (stop func() []acknowledged) {
	ctx, cancel := context.WithCancel(s.t.Context())
	cl := s.client(kgo.ProducerLinger(0))
	var mu sync.Mutex
	var all []acknowledged
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := int32(0); harness.Pause(ctx, 5*time.Millisecond); i++ {
			cl.Produce(ctx, &kgo.Record{Topic: topic, Partition: i % partitions, Value: fmt.Appendf(nil, "load/%d", i)}, func(r *kgo.Record, err error) {
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					all = append(all, acknowledged{r, time.Now()})
				}
			})
		}
	})
	return func() []acknowledged {
		cancel()
		wg.Wait()
		cl.Close()
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(all)
	}
}

// holds wants all that was acknowledged before a time, and every acknowledged offset with its own record.
func (s *site) holds(topic string, partitions int32, acks []acknowledged, before time.Time) {
	s.t.Helper()
	got, there := s.read(topic, partitions), 0
	for _, a := range acks {
		log := got[a.Partition]
		switch {
		case a.Offset < int64(len(log)) && log[a.Offset].Offset == a.Offset && string(log[a.Offset].Value) == string(a.Value):
			there++
		case a.Offset < int64(len(log)) || a.at.Before(before):
			s.t.Fatalf("%s/%d lacks %s, which was acknowledged at %s", topic, a.Partition, text(a.Record), a.at)
		}
	}
	s.t.Logf("%s has %d of %d acknowledged records again", topic, there, len(acks))
	if there == 0 {
		s.t.Fatal("nothing was shown")
	}
}

// continues wants a Java consumer to get each partition from the consumer group's committed offset on.
func (s *site) continues(topic string, committed map[int32]int64) {
	s.t.Helper()
	java, first := harness.StartCommitSync(s.t, s.t.TempDir(), s.Bootstrap(), topic), map[int32]int64{}
	java.WaitFor(s.t, harness.NewHistory(topic), "after the restore", func(lines []string) bool {
		for _, line := range slices.Backward(lines) {
			var p int32
			var offset int64
			if n, _ := fmt.Sscanf(line, "record %d %d", &p, &offset); n == 2 {
				first[p] = offset
			}
		}
		return len(first) == len(committed)
	})
	java.Stop(s.t)
	if !maps.Equal(first, committed) {
		s.t.Errorf("Java continues %s at %v, and had committed %v", topic, first, committed)
	}
}

// TestMistakesAreUndone deletes a topic under load, and gives another a retention of a second.
func TestMistakesAreUndone(t *testing.T) {
	s := newSite(t, harness.ClusterOpts{Settings: stores.S3(t).With("backup.interval=1s", "topics.retention_check_interval=1s")})
	stop, committed := map[string]func() []acknowledged{}, map[string]map[int32]int64{}
	for _, topic := range []string{"orders", "clicks"} {
		s.create(topic, 3)
		stop[topic] = s.load(topic, 3)
		java := harness.StartCommitSync(t, t.TempDir(), s.Bootstrap(), topic)
		harness.WaitFor(t, "a commit of each partition", time.Minute, func(context.Context) error {
			if c := s.committed("commit-sync", topic); min(c[0], c[1], c[2]) < 100 {
				return fmt.Errorf("it has %v", c)
			}
			return nil
		})
		java.Stop(t)
		committed[topic] = s.committed("commit-sync", topic)
	}
	harness.Pause(t.Context(), 4*time.Second)
	mistake := time.Now()
	s.configure("clicks", "retention.ms", "1000")
	s.delete("orders")
	harness.WaitFor(t, "the retention", time.Minute, func(context.Context) error {
		if s.offset("clicks", 0, -2) == 0 {
			return errors.New("nothing is deleted")
		}
		return nil
	})
	acks := map[string][]acknowledged{"orders": stop["orders"](), "clicks": stop["clicks"]()}
	t.Log(s.Node(2).Must(t, "backup", "list", "--topic", "clicks"))
	t.Log(s.Node(2).Must(t, "restore", "--topic", "orders", "--yes"))
	t.Log(s.Node(3).Must(t, "restore", "--topic", "clicks", "--at", stores.FormatTime(mistake), "--as", "clicks-before", "--yes"))
	for was, topic := range map[string]string{"orders": "orders", "clicks": "clicks-before"} {
		s.holds(topic, 3, acks[was], mistake.Add(-3*time.Second))
		s.continues(topic, committed[was])
	}
	s.WaitHealthy()
	s.Verify()
	if n := s.Node(1); harness.Metric(t, n, "lockstep_backup_uploaded_bytes_total") == 0 || harness.Metric(t, n, "lockstep_backup_age_seconds") > 60 {
		t.Error("the metrics do not show the backup")
	}
}

// TestKindsOfTopics restores logs that are not plain, beside a witness, and again from the restored ones.
// The restoring node is killed, and so is its broker.
func TestKindsOfTopics(t *testing.T) {
	const far = 100_000_000
	store := stores.Directory(t)
	s := newSite(t, harness.ClusterOpts{Witness: true, Settings: store.With("backup.interval=2s"), Prepare: func(_ *testing.T, n *harness.Node) {
		if !n.Witness {
			n.Broker.Settings = append(n.Broker.Settings, "log.cleaner.backoff.ms=100")
		}
	}, Seed: func(c *harness.Cluster) {
		direct := &site{Cluster: c, t: t}
		direct.cl = direct.client(kgo.SeedBrokers(c.Node(2).Broker.Addr()))
		_, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "adopted", NumPartitions: 1, ReplicationFactor: 1}}}).RequestWith(t.Context(), direct.cl)
		direct.must(err)
		direct.transact("adopted", 6, kgo.SeedBrokers(c.Node(2).Broker.Addr()))
	}})
	s.Node(1).Must(t, "adopt", "adopted")
	compact := []string{"cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.01", "delete.retention.ms=100"}
	s.create("compacted", 1, compact...)
	s.create("stamped", 1, append(compact, "message.timestamp.type=LogAppendTime")...)
	s.create("cut", 1)
	topics := []string{"adopted", "compacted", "stamped", "cut"}
	for range 6 { // the cleaner passes the uploader
		for _, topic := range topics {
			s.transact(topic, 5)
		}
	}
	resp, err := (&kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "cut",
		Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 3}}}}}).RequestWith(t.Context(), s.cl)
	s.must(err)
	s.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	s.Node(1).Must(t, "backup", "now")
	for _, topic := range topics {
		s.Node(2).Must(t, "restore", "--topic", topic, "--as", topic+"-1", "--yes")
		s.same(topic, topic+"-1")
	}

	s.Node(2).Must(t, "restore", "--topic", "cut", "--as", "far", "--skip-offsets", strconv.Itoa(far), "--yes")
	s.must(s.cl.ProduceSync(t.Context(), &kgo.Record{Topic: "far", Key: []byte("brings the gap")}).FirstErr())
	s.transact("far", 3)
	_, err = (&kmsg.DeleteRecordsRequest{TimeoutMillis: 60_000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "far",
		Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: far}}}}}).RequestWith(t.Context(), s.cl)
	s.must(err)
	s.Node(1).Must(t, "backup", "now", "--full")

	// The offsets below the log start offset are padded, which takes long enough for the kills.
	done := make(chan error, 1)
	go func() {
		_, err := s.Node(2).CLI(t.Context(), "restore", "--topic", "far", "--as", "far-2", "--yes")
		done <- err
	}()
	for _, kill := range []func(){func() { s.must(s.Node(2).Proc.Kill9()); s.Node(2).StartProxy(t) }, func() { s.Node(2).Broker.Kill9(t); s.RestartBrokerOf(s.Node(2)) }} {
		seen := int64(-1)
		harness.WaitFor(t, "the restore to go on", time.Minute, func(ctx context.Context) error {
			end, err := harness.EndOffset(ctx, s.Node(2).Broker.Addr(), "far-2", 0)
			if err == nil && seen < 0 {
				seen = end
			}
			if err == nil && end <= seen {
				err = fmt.Errorf("the log ends at %d", end)
			}
			return err
		})
		kill()
	}
	s.must(<-done)
	s.same("far", "far-2")
	for _, topic := range []string{"adopted-1", "compacted-1", "stamped-1"} {
		s.Node(1).Must(t, "restore", "--topic", topic, "--as", topic+"-2", "--yes")
		s.same(topic, topic+"-2")
	}
	s.WaitHealthy()
	s.Verify()
}

// transact writes rounds of keyed records and tombstones. Every third is aborted.
func (s *site) transact(topic string, rounds int, opts ...kgo.Opt) {
	s.t.Helper()
	cl := s.client(append(opts, kgo.TransactionalID("writer"), kgo.ProducerBatchCompression(kgo.ZstdCompression()))...)
	defer cl.Close()
	for round := range rounds {
		s.must(cl.BeginTransaction())
		var records []*kgo.Record
		for i := range 8 {
			n := time.Now().Nanosecond()/1000 + i
			r := &kgo.Record{Topic: topic, Key: []byte(strconv.Itoa(n % 20)), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte{byte(i)}}}}
			if records = append(records, r); i%4 > 0 {
				r.Value = []byte(strings.Repeat(strconv.Itoa(n), 9))
			}
		}
		s.must(cl.ProduceSync(s.t.Context(), records...).FirstErr())
		s.must(cl.EndTransaction(s.t.Context(), round%3 != 1))
		harness.Pause(s.t.Context(), 60*time.Millisecond)
	}
}

// same compares what consumers get. Cleaners go at their own pace, so of compacted topics it takes the last values.
func (s *site) same(topic, restored string) {
	s.t.Helper()
	lines := func(name string) (all []string) {
		last := map[string]string{}
		for _, r := range s.read(name, 1)[0] {
			if last[string(r.Key)], all = text(r), append(all, text(r)); r.Value == nil {
				delete(last, string(r.Key))
			}
		}
		if strings.HasPrefix(topic, "compacted") || strings.HasPrefix(topic, "stamped") {
			return slices.Sorted(maps.Values(last))
		}
		return all
	}
	if want, got := lines(topic), lines(restored); len(want) == 0 || !slices.Equal(got, want) || s.offset(topic, 0, -2) != s.offset(restored, 0, -2) {
		s.t.Errorf("%s has\n%s\nand %s\n%s", restored, strings.Join(got, "\n"), topic, strings.Join(want, "\n"))
	}
}
