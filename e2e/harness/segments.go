//go:build e2e

package harness

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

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
	for _, line := range n.LogLines("loaded segment files") {
		loads += BoolInt(slices.Contains(strings.Fields(line), "topic="+topic))
	}
	return loads
}

// StagedFiles returns the files in the log directory that a node has written for a load.
func (b *Broker) StagedFiles() []string {
	files, _ := filepath.Glob(filepath.Join(b.DataDir(), "lockstep-staged-*")) // the pattern is valid
	return files
}
