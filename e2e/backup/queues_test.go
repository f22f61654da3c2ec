//go:build e2e

package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
	"lockstep/e2e/harness/stores"
)

const jobs, workers, deliveryLimit = "jobs", "workers", "share.delivery.count.limit"

// work wants the workers' config, and all ten jobs from an offset on. It accepts all but one.
func work(t *testing.T, when, addr string, from, released int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cl, err := kgo.NewClient(append(harness.ClientOpts([]string{addr}), kgo.ShareGroup(workers), kgo.ConsumeTopics(jobs), kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(time.Second))...)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	var got []int64
	for len(got) == 0 && ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if got = append(got, r.Offset); r.Offset == released {
				r.Ack(kgo.AckRelease)
			}
		})
	}
	cl.MarkAcks(kgo.AckAccept)
	limit, err := shares.Config(ctx, addr, workers, deliveryLimit)
	if err := errors.Join(err, cl.FlushAcks(ctx)); err != nil || limit != "9" || !slices.Equal(got, []int64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}[from:]) {
		t.Fatalf("%s: got %v with a limit of %s, want them from %d on: %v", when, got, limit, from, err)
	}
}

// TestQueueFromAdoptionToLeaving follows a share group from a plain broker into a cluster, through the loss of
// its topic, and onto another plain broker. Each time it goes on at its oldest record that is not done.
func TestQueueFromAdoptionToLeaving(t *testing.T) {
	s := newSite(t, harness.ClusterOpts{Settings: stores.Directory(t).With(), Seed: func(c *harness.Cluster) {
		addr := c.Node(1).Broker.Addr()
		if err := errors.Join(harness.CreateLocalTopic(t.Context(), addr, jobs, 1),
			shares.Configure(t.Context(), addr, workers, deliveryLimit, "9", "share.auto.offset.reset", "earliest")); err != nil {
			t.Fatal(err)
		}
		harness.ProduceAll(t, harness.NewHistory(jobs), []string{addr}, "p", 1, 10)
		work(t, "on the first broker", addr, 0, 0)
		harness.WaitFor(t, "a start offset", time.Minute, func(ctx context.Context) error { return shares.Reset(ctx, addr, workers, jobs, 2) })
	}})
	n := s.Node(2)
	n.Must(t, "adopt", jobs)
	work(t, "after the adoption", n.KafkaAddr(), 2, 4)
	harness.WaitFor(t, "the share group in the status", time.Minute, func(ctx context.Context) error {
		if out, _ := n.CLI(ctx, "status", "-o", "json"); !strings.Contains(strings.Join(strings.Fields(out), ""), `"name":"workers","lag":1,`) {
			return fmt.Errorf("it says %s", out)
		}
		return nil
	})
	s.WaitHealthy()
	n.Must(t, "backup", "now")
	s.delete(jobs)
	n.Must(t, "restore", "--topic", jobs, "--yes")
	work(t, "after the restore", n.KafkaAddr(), 4, 6)
	s.WaitHealthy()
	if reports, err := n.HandBack(t.Context(), false); err != nil || reports[3].Again != 3 {
		t.Errorf("the node does not count the three records that come again: %+v, %v", reports, err)
	}
	for _, n := range s.Nodes {
		n.StopProxy(t)
	}
	work(t, "after leaving", s.Node(3).Broker.Addr(), 6, -1)
}
