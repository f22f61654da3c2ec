//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestCompressibleRecords has Java's producer send records of 10 MB that fit a
// topic's limit only compressed, a thousand to one, in every codec and, for zstd,
// with the window of its highest level. Every broker takes them.
func TestCompressibleRecords(t *testing.T) {
	c := harness.SharedCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	const records, size = 3, 10_000_000
	payload := filepath.Join(c.Dir, "payload")
	line := strings.Repeat(`{"level":"info","message":"nothing happened"},`, size/46+1)[:size]
	if err := os.WriteFile(payload, []byte(line+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, settings := range [][]string{
		{"compression.type=gzip"}, {"compression.type=snappy"}, {"compression.type=lz4"}, {"compression.type=zstd"},
		{"compression.type=zstd", "compression.zstd.level=22"},
	} {
		topic := strings.ReplaceAll(strings.Join(settings, "."), "=", "-")
		c.CreateTopic(c.Nodes[0], topic, 1)
		args := append([]string{"--bootstrap-server", strings.Join(c.Bootstrap(), ","), "--topic", topic, "--num-records", fmt.Sprint(records),
			"--throughput", "-1", "--payload-file", payload, "--command-property", "max.request.size=40000000", "buffer.memory=80000000",
			"delivery.timeout.ms=60000", "request.timeout.ms=20000"}, settings...)
		out, err := harness.Kafka(t).Tool(ctx, c.Dir, "org.apache.kafka.tools.ProducerPerformance", args...)
		if err != nil {
			t.Error(err)
		}
		addr, err := c.LeaderAddr(ctx, topic, 0, 1)
		if err != nil {
			t.Fatal(err)
		}
		if end, err := harness.EndOffset(ctx, addr, topic, 0); err != nil || end != records {
			t.Errorf("%s: %d records of %d are there, %v\n%s", topic, end, records, err, harness.LastBytes(out, 1000))
			continue
		}
		c.WaitBrokersHold(c.Nodes, topic, map[int32]int64{0: records})
		for id, d := range c.ReadBrokers(c.Nodes, topic, 1) {
			for _, r := range d[0] {
				if r.Value != line {
					t.Errorf("%s, broker of node %d: %d bytes stand at offset %d", topic, id, len(r.Value), r.Offset)
				}
			}
		}
	}
	c.Verify()
}
