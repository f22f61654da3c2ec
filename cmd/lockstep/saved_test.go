package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/configs"
)

func describeRecord(r *kgo.Record) string {
	return fmt.Sprintf("%d %s=%s %s %d", r.Partition, r.Key, r.Value, r.Headers, r.Timestamp.UnixMilli())
}

// writePastNode stops node 1, and writes two records to each partition of its broker. Each had one before.
func writePastNode(t *testing.T, saveBytes configs.Size, edits ...func(*configs.Config)) (c *inCluster, written []string) {
	c = startConfigured(t, 0, func(cfg *configs.Config) {
		cfg.Recovery.SaveBytes = saveBytes
		for _, edit := range edits {
			edit(cfg)
		}
	})
	c.createTopic(1, "orders", 3)
	c.produce(c.client(c.kafka(1)), "orders", "before", 3, 1)
	c.identical()
	c.stop(1)

	direct := c.client(c.nodes[1].cfg.Broker.BootstrapServer)
	for i := range int32(6) {
		r := &kgo.Record{Topic: "orders", Partition: i / 2, Key: fmt.Append(nil, "key", i), Value: []byte("past the node"),
			Headers: []kgo.RecordHeader{{Key: "trace", Value: fmt.Append(nil, i)}}, Timestamp: time.Now().Add(-time.Hour)}
		if err := direct.ProduceSync(c.ctx, r).FirstErr(); err != nil {
			t.Fatal(err)
		}
		written = append(written, describeRecord(r))
	}
	return c, written
}

func (c *inCluster) wantProduced(want []string) {
	c.t.Helper()
	c.awaitOutput(2, statusCommand, nil, 0, `warning: node 1: 6 records that no broker has are saved`, `next: +run lockstep saved `)
	c.prints(1, savedCommand, nil, 0, `orders/2 +2 +0 `)
	c.prints(1, savedCommand, []string{"produce", "orders", "--to", "typo"}, 1, `no topic "typo"`)
	c.prints(1, savedCommand, []string{"produce", "orders"}, 0, `produced 6 records`)
	c.prints(1, savedCommand, []string{"produce", "orders"}, 1, `no saved records`)

	var got []string
	cl := c.client(c.kafka(2), kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NewOffset().At(1)))
	for len(got) < len(want) && c.ctx.Err() == nil {
		cl.PollFetches(c.ctx).EachRecord(func(r *kgo.Record) { got = append(got, describeRecord(r)) })
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		c.t.Errorf("a consumer gets %q, want %q", got, want)
	}
}

func TestWritesPastANodeAreSavedAndProduced(t *testing.T) {
	c, written := writePastNode(t, configs.MiB)
	c.start(1)
	c.wantProduced(written)
}

// A running node with saved records stays. Once it is down, its machine may be gone, so the operator is only warned.
func TestRemovalNamesSavedRecords(t *testing.T) {
	c, _ := writePastNode(t, configs.MiB)
	c.start(1)
	c.awaitOutput(2, statusCommand, nil, 0, `node 1: 6 records`)
	c.awaitOutput(2, membersCommand, []string{"replace", "1"}, 1, `node 1 has 6 records that no other node has: produce or discard`)
	c.stop(1)

	var warnings strings.Builder
	members := func() *cobra.Command {
		cmd := membersCommand()
		cmd.SetErr(&warnings)
		return cmd
	}
	c.awaitOutput(2, members, []string{"replace", "1"}, 0)
	if !strings.Contains(warnings.String(), "node 1 has 6 records that no other node has") {
		t.Errorf("the warnings are %q", &warnings)
	}
}

func TestRecordsAreCountedWhileTheRebuildWaitsForANode(t *testing.T) {
	if testing.Short() {
		t.Skip("long: a cluster with a restart")
	}
	c, _ := writePastNode(t, configs.MiB)
	c.stop(3)
	c.start(1)
	c.awaitOutput(2, statusCommand, nil, 1, `node 1: its broker has 6 records that no other broker has`)
}

func TestManyWritesPastANodeWaitForTheOperator(t *testing.T) {
	if testing.Short() {
		t.Skip("long: two clusters")
	}
	t.Parallel()

	for _, discard := range []bool{false, true} {
		t.Run(fmt.Sprint("discard=", discard), func(t *testing.T) {
			c, written := writePastNode(t, 0)
			c.start(1)
			c.awaitOutput(2, statusCommand, nil, 1, `node 1: its broker has 6 records that no other broker has \(orders\)`)
			c.awaitOutput(1, statusCommand, nil, 1, `waiting for lockstep rebuild.*recovery.save_bytes`)

			c.prints(1, rebuildCommand, []string{"orders", fmt.Sprint("--discard=", discard)}, 0)
			if !discard {
				c.wantProduced(written)
				return
			}
			c.awaitOutput(2, statusCommand, nil, 0, `  healthy  `)
			c.prints(1, savedCommand, nil, 0, `no saved records`)
		})
	}
}
