package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/finding"
)

func TestSilentPeerIsMarkedAndStatusSucceeds(t *testing.T) {
	st := healthyStatus()
	st.Nodes[2].Silent = time.Second
	printsRows(t, serveResult(t, &st), "status", "tolerates 1 failure by old reports of node 3", "clients: unknown", "node 3: silent for 1 s")
}

func TestWaitPrefersCurrentReports(t *testing.T) {
	var asked atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		st := healthyStatus()
		if asked.Add(1) == 1 {
			st.Nodes[2].Silent = time.Second
		}
		_ = json.NewEncoder(w).Encode(&st)
	}))
	defer s.Close()

	printsRows(t, s.Listener.Addr().String(), "status --wait 1m", "clients: served")
}

func TestOutsiderDoesNotJudgeTheCluster(t *testing.T) {
	st := status.Cluster{NodeID: 2, Groups: []status.Group{{}}, Safety: safety.Report{Tolerates: -1},
		Nodes: []status.Node{{ID: 1}, {ID: 2, Alive: true, Problem: "its data_dir is new", ProblemKind: finding.WrongDataDir}, {ID: 3}}}

	if got := display.Tolerance(&st); got != "this node takes no part: ask another" {
		t.Errorf("the headline has %q", got)
	}
	if got := st.StateOf(&st.Nodes[2]); got != "not known to node 2" {
		t.Errorf("node 3 is %q", got)
	}

	st.Nodes = st.Nodes[1:2]
	if got := display.Tolerance(&st); got != "this node takes no part yet" {
		t.Errorf("the headline of the only node has %q", got)
	}
}
