package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"lockstep/internal/backup/restore"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
)

// nodeWithPlannedWork has a member in each state, and an unfinished restore. It refuses every change, and notes it.
func nodeWithPlannedWork(t *testing.T, changed *atomic.Bool) (addr string) {
	members := []status.Member{
		{ID: 1, State: "member", Raft: "a:1", Incarnation: "a", Alive: true, Leads: []uint32{0}, Votes: []uint32{0}, Drained: true, Exchange: announce.ExchangeNone},
		{ID: 2, State: "member", Drained: true, Exchange: announce.ExchangeRunning},
		{ID: 3, State: "member", Drained: true, Exchange: announce.ExchangeUnknown},
		{ID: 4, State: "member", Drained: true}, // as an older node lists it
		{ID: 5, State: "leaving"},
		{ID: 6, State: "joining"},
		{ID: 7, State: "awaited"},
		{ID: 8, State: "member", Alive: true, Votes: []uint32{0}, Problem: "its data_dir is new"},
		{ID: 9, State: "member", Votes: []uint32{0}},
	}

	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var response any = status.Cluster{NodeID: 1}
		switch {
		case r.Method == http.MethodPost:
			changed.Store(true)
			w.WriteHeader(http.StatusConflict)
			response = map[string]string{"error": "noted"}
		case r.URL.Path == "/members":
			response = members
		case strings.Contains(r.URL.Path, "restore"):
			response = restore.Progress{Plan: "p", Bytes: 1 << 20, Total: 4 << 20}
		}
		_ = json.NewEncoder(w).Encode(response) // the command fails without it
	}))
	t.Cleanup(node.Close)
	return node.Listener.Addr().String()
}

func TestCommandsSayWhatTheyCancelAndAsk(t *testing.T) {
	var changed atomic.Bool
	addr := nodeWithPlannedWork(t, &changed)
	run := func(line string, in io.Reader) (said string, changes bool) {
		var stderr strings.Builder
		cmd := rootCommand()
		cmd.SetIn(in)
		cmd.SetErr(&stderr)
		_, _, _ = runCommand(cmd, append(strings.Fields(line), "--admin", addr)...) // the node refuses
		return stderr.String(), changed.Swap(false)
	}

	for line, want := range map[string]string{
		"undrain 2":         "this cancels the exchange of the broker of node 2",
		"undrain 3":         "not known here, this cancels that exchange",
		"undrain 4":         "not known here, this cancels that exchange",
		"members remove 2":  "cancels the exchange",
		"members replace 2": "cancels the exchange",
		"members replace 1": "node 1 runs and votes",
		"members add 5":     "cancels the removal",
		"members remove 6":  "cancels the joining of node 6",
		"members remove 7":  "cancels the addition",
		"restore --cancel":  "cancels the restore, which has written 1.0 MiB of 4.0 MiB",
	} {
		if said, changes := run(line, terminalWith(t, "")); changes || !strings.Contains(said, want) || !strings.Contains(said, "[y/N]") {
			t.Errorf("%s without an answer: changes %t, says %q", line, changes, said)
		}
		if said, changes := run(line, strings.NewReader("no\n")); !changes || !strings.Contains(said, want) || strings.Contains(said, "[y/N]") {
			t.Errorf("%s in a script: changes %t, says %q", line, changes, said)
		}
		if _, changes := run(line, terminalWith(t, "yes")); !changes {
			t.Errorf("%s ignores yes", line)
		}
		if _, changes := run(line+" --yes", terminalWith(t, "no")); !changes {
			t.Errorf("%s ignores --yes", line)
		}
	}

	for _, line := range []string{"undrain 1", "members remove 3", "members remove 5", "members replace 7", "members replace 8", "members replace 9", "members excuse 2"} {
		if said, changes := run(line, terminalWith(t, "no")); !changes || strings.Contains(said, "cancels") {
			t.Errorf("%s cancels nothing: changes %t, says %q", line, changes, said)
		}
	}

	said, changes := run("members set 1=a:1 --remove --wait 1s", terminalWith(t, "no"))
	if changes || !strings.Contains(said, "broker of node 2") || !strings.Contains(said, "joining of node 6") || !strings.Contains(said, "[y/N]") {
		t.Errorf("members set: changes %t, says %q", changes, said)
	}
}
