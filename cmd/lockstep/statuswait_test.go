package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

// Waiting ends when nothing is copied any more and the cluster is healthy, or
// after its time, with the truth either way.
func TestStatusWait(t *testing.T) {
	asked := 0
	st := sampleStatus() // node 3 copies
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked++
		now := st
		if asked > 2 {
			now.Nodes = append(now.Nodes[:2:2], now.Nodes[2])
			now.Nodes[2].Recovery = nil
		}
		_ = json.NewEncoder(w).Encode(&now)
	}))
	defer s.Close()
	addr := strings.TrimPrefix(s.URL, "http://")
	if out, code, err := runCommand(statusCommand(), "--admin", addr, "--wait", "1m"); code != 0 || strings.Contains(out, "42% of 5") {
		t.Errorf("exit %d, %v\n%s", code, err, out)
	}
	if asked != 3 {
		t.Errorf("asked %d times, not until nothing is copied", asked)
	}
	sick := withFindings(sampleStatus(), finding.New(finding.NodeDown, "node 3 is away"))
	began := time.Now()
	out, code, _ := runCommand(statusCommand(), "--admin", serveStatus(t, &sick), "--wait", "700ms")
	if code != exitFailed || !strings.Contains(out, "node 3 is away") || time.Since(began) < 700*time.Millisecond {
		t.Errorf("exit %d after %s\n%s", code, time.Since(began), out)
	}
	for _, wait := range []string{"-1s", "9999h", "x"} {
		if _, code, err := runCommand(statusCommand(), "--wait", wait); code != exitUsage || err == nil {
			t.Errorf("--wait %s: exit %d, %v", wait, code, err)
		}
	}
	if percent, what := new(statusFlags).unfinished(&sick); percent != 42-1 || !strings.Contains(what, "node 3 copies") {
		t.Errorf("%d, %q", percent, what)
	}
	sick.Nodes = nil
	if _, what := new(statusFlags).unfinished(&sick); what != "node 3 is away" {
		t.Errorf("%q", what)
	}
}

func TestWaitThatRunsOutFails(t *testing.T) {
	stopping := withFindings(healthyStatus(), finding.New(finding.NodeStopping, "node 3 is stopping"))
	old := healthyStatus()
	old.FeatureLevel = fsm.MinServingLevel - 1
	restoring := healthyStatus()
	restoring.Nodes[0].Restore = &announce.RestoreReport{Topics: 1}

	for want, st := range map[string]status.Cluster{
		"node 3 is stopping":   stopping,
		"has feature level 13": old,
		"node 1 restores":      restoring,
		"node 3 copies 42%":    sampleStatus(),
	} {
		out, code, err := runCommand(statusCommand(), "--admin", serveStatus(t, &st), "--wait", "20ms")
		if code != exitFailed || !strings.Contains(err.Error(), want) || !strings.Contains(out, "3/3 nodes") {
			t.Errorf("%s: exit %d, %v\n%s", want, code, err, out)
		}
	}
}

func TestDrainFailsWhileTheNodeIsNeeded(t *testing.T) {
	st := healthyStatus()
	st.Safety = safety.Report{Needed: map[int32]string{2: "it has the last replica"}, UnderReplicated: 8,
		Partitions: []safety.UnderReplicated{{Topic: "orders", Complete: []int32{2}, Incomplete: []int32{1, 3}}}}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(&st) }))
	defer s.Close()

	out, code, err := runCommand(drainCommand(), "2", "--admin", s.URL, "--wait", "20ms")
	if code != exitFailed || !strings.Contains(err.Error(), "last replica") || !strings.Contains(out, "orders/0  complete on: 2  not on: 1,3\n    and 7 more") {
		t.Errorf("exit %d, %v\n%s", code, err, out)
	}
	if _, code, err := runCommand(drainCommand(), "3", "--admin", s.URL); code != 0 {
		t.Errorf("another node: exit %d, %v", code, err)
	}
}

func TestStatusCanIgnoreLimits(t *testing.T) {
	full := finding.New(finding.LimitReached, "full")
	down := finding.New(finding.NodeDown, "down")
	exit := func(problems []finding.Finding, args ...string) int {
		st := withFindings(healthyStatus(), problems...)
		_, code, _ := runCommand(statusCommand(), append(args, "--admin", serveStatus(t, &st))...)
		return code
	}

	for _, wait := range []string{"--wait=0", "--wait=10ms"} {
		got := [...]int{exit([]finding.Finding{full}, wait, "--ignore-limits=false"), exit([]finding.Finding{full}, wait, "--ignore-limits"), exit([]finding.Finding{down, full}, wait, "--ignore-limits")}
		if got != [...]int{exitFailed, 0, exitFailed} {
			t.Errorf("%s: exit codes %v", wait, got)
		}
	}

	if now, waited := exit([]finding.Finding{full}), exit([]finding.Finding{full}, "--wait=10ms"); now != exitFailed || waited != 0 {
		t.Errorf("by default: exit %d, and %d with --wait", now, waited)
	}

	t.Setenv(ignoreLimitsVariable, "true")
	if code := exit([]finding.Finding{full}); code != 0 {
		t.Errorf("with the variable: exit %d", code)
	}
}

// A client that creates topics without pause delays maintenance, and does not block it.
func TestStatusWaitOutlastsNewPartitions(t *testing.T) {
	st := sampleStatus()
	st.Nodes[2].Recovery, st.NotReady = nil, 3

	began := time.Now()
	out, code, err := runCommand(statusCommand(), "--admin", serveStatus(t, &st), "--wait", "700ms")
	if code != 0 || time.Since(began) < 700*time.Millisecond {
		t.Errorf("exit %d after %s, %v\n%s", code, time.Since(began), err, out)
	}

	var timer creationTimer
	if !timer.runs(began) || !timer.runs(began.Add(creationWait/2)) || timer.runs(began.Add(creationWait)) {
		t.Errorf("a longer --wait does not end after %s", creationWait)
	}
}
