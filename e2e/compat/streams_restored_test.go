//go:build e2e

package compat

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// TestStreamsAfterAllMachinesAreLost restores everything from S3 into a new cluster, at a point that was
// taken while Kafka Streams ran with exactly_once_v2. The application then counts every input once.
func TestStreamsAfterAllMachinesAreLost(t *testing.T) {
	const sent = 20_000
	store := stores.S3(t)
	s := newKilledStreams(t, harness.NewClusterWith(t, harness.ClusterOpts{Settings: store.With("backup.interval=300ms")}))
	for _, topic := range []string{"lines", "left", "right", "counts", "joined"} {
		s.c.CreateTopic(s.c.Node(1), killedApp+"-"+topic, streamsPartitions)
	}
	cl, err := kgo.NewClient(append(harness.ClientOpts(s.c.Bootstrap()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	s.must(err)
	var input []*kgo.Record
	for i := range sent {
		input = append(input, streamsInput(killedApp, i)...)
	}
	s.must(cl.ProduceSync(t.Context(), input...).FirstErr())
	cl.Close()
	s.c.Node(1).Must(t, "backup", "now")
	for i := range s.apps {
		s.start(i)
	}
	done := func() (n int64) {
		offsets, err := compatCommittedOffsets(t.Context(), s.c, killedApp, killedApp+"-lines", streamsPartitions)
		s.must(err)
		for _, offset := range offsets {
			n += max(0, offset)
		}
		return n
	}
	s.until(func(context.Context) error {
		if n := done(); n < sent/20 {
			return fmt.Errorf("%d lines are counted", n)
		}
		return nil
	})
	s.c.Node(1).Must(t, "backup", "now")
	for _, n := range s.c.Nodes {
		s.c.KillNode(n.ID)
	}
	s.must(s.apps[0].proc.Kill9())
	s.must(s.apps[1].proc.Kill9())

	s.c = harness.NewClusterWith(t, harness.ClusterOpts{Settings: store.With()}) // the instances get empty directories too
	t.Log(s.c.Node(2).Must(t, "restore", "--all", "--yes"))
	if n := done(); n < sent/20 || n == sent {
		t.Fatalf("%d of %d lines are counted at the point: nothing is shown", n, sent)
	}
	t.Logf("%d of %d lines were counted at the point", done(), sent)
	for i := range s.apps {
		s.start(i)
	}
	s.counted(sent)
	s.c.WaitHealthy()
	s.c.Verify()
	s.c.Node(1).Must(t, "backup", "now")
	if out, err := store.Run(t.Context(), "verify", "-o", "json"); err != nil || strings.Count(out, `"cluster"`) != 2 {
		t.Errorf("the store should have both clusters: %v\n%s", err, out)
	}
}
