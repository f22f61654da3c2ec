package slips

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
)

const (
	// patience is how long a rebuild waits for the operator before the command comes.
	patience  = 8 * time.Second
	healLimit = 3 * time.Minute
)

const adminToken = "0123456789abcdef"

// tokenFile returns a new file with the admin token, which a cluster with an authorizer needs.
func (r *round) tokenFile() string {
	file := filepath.Join(r.t.TempDir(), "admin.token")
	r.must(os.WriteFile(file, []byte(adminToken), 0o600))
	return file
}

// admin sends a request to the node's admin port, and returns the body of the response.
func (m *machine) admin(method, path string) []byte {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return m.host.Dial(ctx, address) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: time.Minute}

	req, err := http.NewRequestWithContext(context.Background(), method, "http://"+m.address(adminPort)+path, nil)
	m.r.must(err)
	req.Header.Set("Authorization", "Bearer "+adminToken)
	resp, err := client.Do(req)
	m.r.must(err)
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	m.r.must(err)
	return body
}

// status returns what lockstep status gets from this node.
func (m *machine) status() (st status.Cluster) {
	m.r.must(json.Unmarshal(m.admin(http.MethodGet, "/status"), &st))
	return st
}

func (r *round) problems() string {
	var lines []string
	for _, m := range r.running() {
		st := m.status()
		lines = append(lines, fmt.Sprintf("node %s: %+v %q", m, st.Tolerance(), st.Problems()))
		for _, g := range st.Groups {
			r.log.Info("simulator", "status-of", m, "group", fmt.Sprintf("%+v", g))
		}
	}
	return strings.Join(lines, "\n")
}

// heal waits until every node is healthy and tolerates a failure again, and orders the rebuilds that wait for an operator.
// Without it, nodes that never delete and a status that never tolerates would satisfy both oracles.
func (r *round) heal() {
	healed := r.await(healLimit, func() bool {
		all := true
		for _, m := range r.machines {
			st := m.node.Status()
			r.orderRebuilds(m, st.Rebuilds)
			r.decideConflicts(m, &st)
			all = all && st.Healthy && st.Tolerance().Spare >= min(1, len(r.machines)-1) && !slices.ContainsFunc(st.Nodes, copies)
		}
		return all
	})
	if !healed {
		r.checkLastCopies()
		r.fail("healing", "not healthy after %s\n%s", healLimit, r.problems())
	}
}

func copies(n status.Node) bool { return n.Recovery != nil && n.Recovery.Copy != nil }

// orderRebuilds runs lockstep rebuild --force. Without --discard that gives up no record.
func (r *round) orderRebuilds(m *machine, rebuilds []announce.RebuildStatus) {
	for _, b := range rebuilds {
		waits := b.Stage == announce.StageFrozen || b.Stage == announce.StageRequest
		if !waits || time.Since(b.Since) < patience || time.Since(m.ordered[b.Topic]) < patience {
			continue
		}

		said := m.admin(http.MethodPost, "/rebuild?force=true&topic="+b.Topic)
		r.tell("the operator rebuilds on node %s (%s: %s): %s", m, b.Stage, b.Reason, strings.TrimSpace(string(said)))
		m.ordered[b.Topic] = time.Now()
		r.counts.Rebuilds++
	}
}
