//go:build e2e

package harness

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// LoadedLine is what a node logs for each topic that its broker has loaded from files.
const LoadedLine = "loaded segment files"

// AllowSegments lets the node write new replicas as segment files, from its next start on. It does
// nothing for a witness, or for an older build, which would refuse the key.
func (n *Node) AllowSegments(t *testing.T) {
	t.Helper()
	binary, err := os.ReadFile(n.Bin)
	if err != nil {
		t.Fatal(err)
	}
	if n.Witness || !bytes.Contains(binary, []byte("write_segments")) {
		return
	}

	n.Settings = append(slices.Clone(n.Settings), "recovery.write_segments=true")
	if !slices.ContainsFunc(n.Settings, func(s string) bool { return strings.HasPrefix(s, "broker.log_dirs=") }) {
		n.Settings = n.Flushing(n.Settings...)
	}
}

// SegmentLoads returns how many topics the node's broker has loaded from files since the node started.
func (n *Node) SegmentLoads(t *testing.T) int {
	t.Helper()
	return int(Metric(t, n, "lockstep_segment_loads_total"))
}

// LoadsOf returns how often the node's broker has loaded a topic from files, over all of the node's starts.
func (n *Node) LoadsOf(topic string) int {
	loads := 0
	for _, line := range n.LogLines(LoadedLine) {
		loads += BoolInt(slices.Contains(strings.Fields(line), "topic="+topic))
	}
	return loads
}

// StagedFiles returns the files in the log directory that a node has written for a load.
func (b *Broker) StagedFiles() []string {
	const pattern = "*lockstep-staged-*" // valid, so Glob cannot fail
	files, _ := filepath.Glob(filepath.Join(b.DataDir(), pattern))
	inPartitions, _ := filepath.Glob(filepath.Join(b.DataDir(), "*", pattern))
	return slices.DeleteFunc(append(files, inPartitions...), func(file string) bool { return strings.HasSuffix(filepath.Dir(file), "-delete") })
}

// NothingLeftOver returns an error if the log directory has a staged file, or a folder that belongs to
// no partition of the broker. Kafka itself removes the folders of deleted topics. If it is killed
// before that, it keeps them as strays, with the partition.metadata that it wrote.
func (b *Broker) NothingLeftOver(ctx context.Context) error {
	resp, err := RawCall[*kmsg.MetadataResponse](ctx, b.Addr(), &kmsg.MetadataRequest{Version: 9})
	if err != nil {
		return err
	}
	known := map[string]bool{"__cluster_metadata-0": true}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			known[fmt.Sprintf("%s-%d", *topic.Topic, p.Partition)] = true
		}
	}

	entries, err := os.ReadDir(b.DataDir())
	if err != nil {
		return err
	}
	left := b.StagedFiles()
	for _, e := range entries {
		_, err := os.Stat(filepath.Join(b.DataDir(), e.Name(), "partition.metadata"))
		deleted := strings.HasSuffix(e.Name(), "-delete") || strings.HasSuffix(e.Name(), "-stray") && err == nil
		if e.IsDir() && !known[e.Name()] && !deleted {
			left = append(left, e.Name())
		}
	}
	if len(left) > 0 {
		return fmt.Errorf("left over in the log directory: %q", left)
	}
	return nil
}
