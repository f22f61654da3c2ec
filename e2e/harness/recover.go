//go:build e2e

package harness

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Gap is a range of offsets that a recovery has skipped.
type Gap struct{ From, Length int64 }

// Recover runs lockstep recover on a stopped node, and returns the gaps that it reports, by topic and partition.
func (n *Node) Recover(t *testing.T, flags ...string) map[string][]Gap {
	t.Helper()
	args := append([]string{"recover", "--config", n.ConfFile(), "--accept-data-loss", "--output", "json"}, flags...)
	for _, setting := range n.Settings {
		args = append(args, "--set", setting)
	}
	out, err := RunTool(t.Context(), n.Bin, args...)
	if err != nil {
		t.Fatalf("recover node %d: %v: %s", n.ID, err, out)
	}

	var result struct {
		Gaps struct {
			Topics []struct {
				Name       string
				Ends, Gaps []int64
			}
		}
	}
	start := max(strings.Index(out, `{"number"`), 0) // after the risks and the log
	if err := json.NewDecoder(strings.NewReader(out[start:])).Decode(&result); err != nil {
		t.Fatalf("recover node %d: %v: %s", n.ID, err, out)
	}
	gaps := make(map[string][]Gap)
	for _, topic := range result.Gaps.Topics {
		for p, end := range topic.Ends {
			gaps[topic.Name] = append(gaps[topic.Name], Gap{From: end, Length: topic.Gaps[p]})
		}
	}
	return gaps
}

// GrowAfterRecovery lets all other nodes join the survivor, as the runbook says. They must have been given to Lose.
func (c *Cluster) GrowAfterRecovery(survivor *Node) {
	c.T.Helper()
	var members []string
	for _, n := range c.Nodes {
		members = append(members, fmt.Sprintf("%d=%s", n.ID, n.RaftAddr()))
	}
	for _, n := range c.Others(survivor.ID) {
		n.Settings = append(slices.Clip(n.Settings), "raft.join=true")
		c.RestartNode(n.ID)
	}
	survivor.Must(c.T, "members", "set", strings.Join(members, ","), "--wait", "5m")
	c.WaitHealthy()
}

// ExpectGaps makes Check want exactly these gaps, by partition, in logs that have no other.
func (h *History) ExpectGaps(gaps []Gap) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.gaps = gaps
}

// offsetOf returns the offset that a partition's nth record must have.
func (h *History) offsetOf(partition int32, nth int) int64 {
	offset := int64(nth)
	if int(partition) < len(h.gaps) && offset >= h.gaps[partition].From {
		offset += h.gaps[partition].Length
	}
	return offset
}
