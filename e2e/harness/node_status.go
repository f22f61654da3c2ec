//go:build e2e

package harness

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Status is what /status and "lockstep status -o json" say.
type Status struct {
	ClusterID          string            `json:"cluster_id"`
	NodeID             int               `json:"node_id"`
	Nodes              []NodeStatus      `json:"nodes"`
	Groups             []RaftGroupStatus `json:"groups"`
	PartitionsNotReady int               `json:"partitions_not_ready"`
	Healthy            bool              `json:"healthy"`
	FeatureLevel       int               `json:"feature_level"`
	Findings           []StatusFinding   `json:"findings"`
}

// StatusFinding is a problem or a warning, or the cause of several.
type StatusFinding struct {
	Kind  string `json:"kind"`
	Text  string `json:"what"`
	Level string `json:"level"`
	Next  string `json:"next"`
}

// Problems returns the texts of all findings that are not warnings.
func (s *Status) Problems() []string { return s.texts(false) }

// Warnings returns the texts of all warnings.
func (s *Status) Warnings() []string { return s.texts(true) }

func (s *Status) texts(ofWarnings bool) (all []string) {
	for _, f := range s.Findings {
		if (f.Level == "warning") == ofWarnings {
			all = append(all, f.Text+"; "+f.Next)
		}
	}
	return all
}

type NodeStatus struct {
	ID          int    `json:"id"`
	Alive       bool   `json:"alive"`
	Kafka       any    `json:"kafka"` // advertised addresses
	Incarnation any    `json:"incarnation"`
	Problem     string `json:"problem"`
	Broker      struct {
		State string `json:"state"`
		Kind  string `json:"kind"`
		Error string `json:"error"`
	} `json:"broker"`
	Segments struct {
		Enabled, Usable bool
		Reason          string
	} `json:"segments"`
	Recovery struct {
		Throttle struct{ Written int64 } `json:"throttle"`
	} `json:"recovery"`
}

// RaftGroupStatus has leader 0 (or null, or -1) when there is none.
type RaftGroupStatus struct {
	Group   int    `json:"group"`
	Leader  int    `json:"leader"`
	Term    uint64 `json:"term"`
	Members []struct {
		Node               int    `json:"node"`
		Role               string `json:"role"`
		Term               uint64 `json:"term"`
		CommitIndex        uint64 `json:"commit_index"`
		AppliedIndex       uint64 `json:"applied_index"`
		BrokerAppliedIndex uint64 `json:"broker_applied_index"`
		TrustedIndex       uint64 `json:"trusted_index"`
		Lag                int64  `json:"lag"`
		Quarantined        any    `json:"quarantined"`
	} `json:"members"`
}

// Node returns what is said of one node; a node not listed is not alive.
func (s *Status) Node(id int) NodeStatus {
	for _, n := range s.Nodes {
		if n.ID == id {
			return n
		}
	}
	return NodeStatus{ID: id, Problem: "not listed"}
}

// Leaders maps group to leader for the groups that have one.
func (s *Status) Leaders() map[int]int {
	m := map[int]int{}
	for _, g := range s.Groups {
		if g.Leader > 0 {
			m[g.Group] = g.Leader
		}
	}
	return m
}

// Terms maps group to term.
func (s *Status) Terms() map[int]uint64 {
	m := map[int]uint64{}
	for _, g := range s.Groups {
		m[g.Group] = g.Term
	}
	return m
}

var AdminClient = &http.Client{Timeout: 3 * time.Second}

// Status asks this node over HTTP.
func (n *Node) Status(ctx context.Context) (*Status, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.AdminURL()+"/status", nil)
	if err != nil {
		return nil, err
	}
	resp, err := n.AdminClient().Do(req)
	if err != nil {
		return nil, fmt.Errorf("ask node %d for its status: %w", n.ID, err)
	}
	defer resp.Body.Close()
	var s Status
	if err := json.NewDecoder(resp.Body).Decode(&s); err != nil {
		return nil, fmt.Errorf("read status of node %d (HTTP %d): %w", n.ID, resp.StatusCode, err)
	}
	return &s, nil
}

// CLI runs a lockstep command against this node and returns its standard
// output; a non-zero exit is an error that holds standard error.
func (n *Node) CLI(ctx context.Context, args ...string) (string, error) {
	if file := n.tokenFile(); file != "" {
		args = slices.Concat(args, []string{"--token-file", file})
	}
	return n.CLIWithoutToken(ctx, args...)
}

// CLIWithoutToken is CLI for a user who does not have the node's admin token.
func (n *Node) CLIWithoutToken(ctx context.Context, args ...string) (string, error) {
	stdout, stderr := NewLines(), NewLines()
	cmd := exec.Command(n.Bin, append(args, n.adminFlags()...)...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	p, err := StartProcess("lockstep-"+args[0], cmd)
	if err != nil {
		return "", err
	}
	if err := p.Wait(ctx); err != nil {
		return stdout.Text(), fmt.Errorf("lockstep %s against node %d: %w: %s", args[0], n.ID, err, LastBytes(stderr.Text()+stdout.Text(), 2000))
	}
	return stdout.Text(), nil
}

// Metric returns one value of the node's /metrics; 0 if it is not there.
func Metric(t *testing.T, n *Node, name string) float64 {
	t.Helper()
	resp, err := n.AdminClient().Get(n.AdminURL() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if value, ok := strings.CutPrefix(lines.Text(), name+" "); ok {
			v, err := strconv.ParseFloat(value, 64)
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return 0
}

// Metrics returns each metric of the node's /metrics, summed over its labels.
func (n *Node) Metrics(ctx context.Context) (map[string]float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.AdminURL()+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := n.AdminClient().Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("metrics of node %d: %s: %.1000s", n.ID, resp.Status, page)
	}

	sums := map[string]float64{}
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndex(line, " ")+1:]), 64)
		if err != nil {
			return nil, fmt.Errorf("metrics of node %d: %w", n.ID, err)
		}
		sums[line[:strings.IndexAny(line, "{ ")]] += value
	}
	return sums, nil
}

// Must runs a command of lockstep against the node.
func (n *Node) Must(t *testing.T, args ...string) string {
	t.Helper()
	out, err := n.CLI(t.Context(), args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}
