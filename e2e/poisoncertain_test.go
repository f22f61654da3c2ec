//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/e2e/harness"
)

// TestRefusedCertainBatchIsKept damages a valid batch on its way to every broker. The batch was acknowledged, so its partition must
// stop instead of being truncated, also through a kill of all nodes. When the damage ends, every acknowledged record is there.
func TestRefusedCertainBatchIsKept(t *testing.T) {
	const topic, other, marker = "refused", "other", "damaged on its way to the broker"
	var damaging atomic.Bool
	c := harness.NewClusterWith(t, harness.ClusterOpts{Groups: 1, Via: func(b *harness.Broker) string {
		return startProduceRelay(t, b.Addr(), func(request []byte) {
			if at := bytes.Index(request, []byte(marker)); at >= 0 && damaging.Load() {
				request[at] ^= 1
			}
		})
	}})
	c.CreateTopic(c.Node(1), topic, 1)
	c.CreateTopic(c.Node(1), other, 1)
	c.WaitHealthy()
	acknowledged := map[int64]string{}
	produce := func(ctx context.Context, to, value string) error {
		addr, err := c.LeaderAddr(ctx, to, 0, 1)
		if err != nil {
			return err
		}
		base, code, _, err := harness.RawProduceBytes(ctx, addr, to, 0, harness.FixedBatch(value).Encode(), time.Second)
		if err = errors.Join(err, kerr.ErrorForCode(code)); err == nil && to == topic {
			acknowledged[base] = value
		}
		return err
	}
	stopped := func() {
		t.Helper()
		waitBatchRefused(t, c, topic)
		if produce(t.Context(), topic, "while the partition is stopped") == nil {
			t.Error("a record was acknowledged behind the refused batch")
		}
		harness.WaitFor(t, "a write to another topic", 30*time.Second, func(ctx context.Context) error { return produce(ctx, other, "other") })
	}

	noError(t, produce(t.Context(), topic, "before"))
	c.WaitBrokersHold(c.Nodes, topic, map[int32]int64{0: 1})
	damaging.Store(true)
	noError(t, produce(t.Context(), topic, marker))
	for i := 0; i < maxAhead && produce(t.Context(), topic, fmt.Sprint("behind ", i)) == nil; {
		i++
	}
	stopped()
	for _, n := range c.Nodes {
		noError(t, n.Proc.Kill9())
	}
	for _, n := range c.Nodes {
		n.StartProxy(t)
	}
	stopped()

	damaging.Store(false)
	c.WaitHealthy()
	noError(t, produce(t.Context(), topic, "after"))
	c.Verify()
	for id, dump := range c.ReadBrokers(c.Nodes, topic, 1) {
		for offset, value := range acknowledged {
			if offset >= int64(len(dump[0])) || string(dump[0][offset].Value) != value {
				t.Errorf("the broker of node %d lacks %q at offset %d", id, value, offset)
			}
		}
	}
	if lines := c.LogLines("at a batch that all brokers reject"); len(lines) > 0 {
		t.Errorf("the partition was truncated: %q", lines)
	}
	c.Trusted(t.Context())
	t.Logf("every broker has all %d acknowledged records", len(acknowledged))
}

// waitBatchRefused returns when status names a partition that waits for a batch, with the brokers' error.
func waitBatchRefused(t *testing.T, c *harness.Cluster, topic string) {
	t.Helper()
	harness.WaitFor(t, "the finding batch-refused", time.Minute, func(ctx context.Context) error {
		s, err := c.Node(1).Status(ctx)
		if err != nil {
			return err
		}
		at := slices.IndexFunc(s.Findings, func(f harness.StatusFinding) bool {
			return f.Kind == "batch-refused" && strings.Contains(f.Text, topic+"/0") && strings.Contains(f.Text, fmt.Sprint("error ", kerr.CorruptMessage.Code))
		})
		if at < 0 || len(c.LogLines("so it is kept")) < len(c.Nodes) {
			return fmt.Errorf("the findings are %q", s.Findings)
		}
		t.Log(s.Findings[at].Text)
		return nil
	})
}
