//go:build e2e

package bench

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

func (b *backupBench) gapAsSegments() { b.gap("as segment files", true) }
func (b *backupBench) gapByProduce()  { b.gap("by Produce", false) }

// gap restores the quiet partitions of a lost site into a new cluster of one node. Nothing knows where their logs ended, so each
// gets the smallest estimated gap, unless --skip-offsets is 0.
func (b *backupBench) gap(how string, segments bool) {
	const topics, partitions = 10, 100
	store := stores.Directory(b.t)
	lost := harness.NewClusterWith(b.t, harness.ClusterOpts{Embedded: true, Settings: store.With()})
	scaleTopics(b.t, lost.Node(1), 0, topics, partitions)
	b.writeToEach(lost, topics, partitions)
	lost.Node(1).Must(b.t, "backup", "now")
	for _, n := range lost.Nodes {
		lost.KillNode(n.ID)
	}

	restore := func(flags ...string) (plan string, took time.Duration) {
		c := harness.NewClusterWith(b.t, harness.ClusterOpts{Begin: 1, Program: b.old, Segments: segments, Settings: store.With("backup.interval=0s")})
		defer c.KillNode(1)
		ctx, cancel := context.WithTimeout(b.t.Context(), 30*time.Minute)
		defer cancel()
		began := time.Now()
		plan, err := c.Node(1).CLI(ctx, append([]string{"restore", "--all", "--yes"}, flags...)...)
		b.must(err)
		return plan, time.Since(began)
	}
	_, without := restore("--skip-offsets", "0")
	plan, with := restore()
	b.t.Log(plan)
	if b.old == nil && !strings.Contains(plan, "are an estimate") {
		b.t.Error("the restore has left no estimated gap")
	}
	b.row("A restore of 1,000 partitions of a lost site, "+how, "", "%.0f s with the gap, and %.0f s with `--skip-offsets 0`", with.Seconds(), without.Seconds())
}

// writeToEach writes one record to each partition of scaleTopics.
func (b *backupBench) writeToEach(c *harness.Cluster, topics, partitions int) {
	cl, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	b.must(err)
	defer cl.Close()

	var records []*kgo.Record
	for i := range topics * partitions {
		records = append(records, &kgo.Record{Topic: fmt.Sprintf("scale-%04d", i/partitions), Partition: int32(i % partitions), Value: []byte("record")})
	}
	b.must(cl.ProduceSync(b.t.Context(), records...).FirstErr())
}
