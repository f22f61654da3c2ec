//go:build e2e

package bench

import (
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestBenchRecover times a recovery of many partitions on Kafka, without a gap and with the default one: the command, and the
// node's start until it is healthy. The cluster has one node, because a recovery does the same work for any number.
func TestBenchRecover(t *testing.T) {
	partitions := int32(harness.EnvInt(t, "BENCH_PARTITIONS", 1000))
	c := harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1})
	n := c.Node(1)
	if err := harness.CreateTopic(t.Context(), n.KafkaAddr(), "wide", partitions, 1); err != nil {
		t.Fatal(err)
	}
	n.Must(t, "status", "--wait", "5m")
	harness.ProduceAll(t, harness.NewHistory("wide"), c.Bootstrap(), "bench", partitions, 1)

	for _, flags := range [][]string{{"--skip-offsets", "0"}, nil} {
		n.StopProxy(t)
		began := time.Now()
		gaps := n.Recover(t, flags...)["wide"]
		recovered := time.Now()
		n.StartProxy(t)
		n.Must(t, "status", "--wait", "30m")
		healthy := time.Now()
		harness.ProduceAll(t, harness.NewHistory("wide"), c.Bootstrap(), "bench", partitions, 1)

		t.Logf("%d partitions with gaps of %d offsets: recover %s, until healthy %s, until each has a new record %s", partitions, gaps[0].Length,
			harness.Ms(recovered.Sub(began)), harness.Ms(healthy.Sub(recovered)), harness.Ms(time.Since(recovered)))
	}
}
