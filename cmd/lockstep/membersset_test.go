package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"lockstep/internal/cluster/status"
)

func TestMembersSetRefusesBadLists(t *testing.T) {
	for args, want := range map[string]string{
		"1=a:1,1=b:1": "this id or this address", "1=a:1 2=a:1": "this id or this address", "a:1": "write id=host:port", "0=a:1": "from 1 up",
		"1=a": "raft.advertise", ",": "is empty",
	} {
		if _, err := (&membersSet{wait: 1}).goal(membersSetCommand(), strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
	if _, err := (&membersSet{wait: 1, remove: true}).goal(membersSetCommand(), nil); err == nil || !strings.Contains(err.Error(), "write the list") {
		t.Errorf("--remove without a list: %v", err)
	}
}

func TestMembersSetKeepsMembers(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = []status.Member{{ID: 1, State: "member", Raft: "127.0.0.1:7400", Incarnation: "i", Leads: []uint32{0}}, {ID: 2, State: "member", Raft: "127.0.0.2:7400"}}
		if r.URL.Path == "/status" {
			answer = status.Cluster{Healthy: true}
		} else if r.Method == http.MethodPost {
			t.Errorf("the node was sent %s", r.URL)
			w.WriteHeader(http.StatusForbidden) // ends the command
		}
		_ = json.NewEncoder(w).Encode(answer) // the client reports it
	}))
	defer s.Close()

	_, code, err := runCommand(membersSetCommand(), "1=127.0.0.1:7400", "--admin", s.URL, "--only-remove", "--keep-members", "--wait=1m")
	if code != exitFailed || !strings.Contains(err.Error(), "lockstep members remove 2") {
		t.Errorf("exit code %d: %v", code, err)
	}
}

// Both clusters have node 1 at the same address, as on two machines that each run a whole cluster.
func TestMembersSetKeepsTheOwnPeersFromAnotherCluster(t *testing.T) {
	var orders atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = []status.Member{{ID: 1, State: "member", Raft: "127.0.0.1:7400", Incarnation: "i", Leads: []uint32{0}}}
		if r.URL.Path == "/status" {
			answer = status.Cluster{ClusterID: "theirs", Healthy: true}
		} else if r.Method == http.MethodPost {
			orders.Add(1)
			w.WriteHeader(http.StatusForbidden) // ends the command
			answer = map[string]string{"error": "refused"}
		}
		_ = json.NewEncoder(w).Encode(answer) // the client reports it
	}))
	defer s.Close()
	file := filepath.Join(t.TempDir(), "lockstep.yaml")
	t.Setenv(configVariable, file)
	for _, tt := range []struct{ id, flag, want string }{
		{"ours", "--no-wait", `belongs to the cluster "theirs"`},
		{"ours", "--dry-run", `belongs to the cluster "theirs"`},
		{"", "--no-wait", "has no cluster.id"},
		{"theirs", "--dry-run", "add node 2"},
	} {
		writeFile(t, file, []byte("{node: {id: 1}, cluster: {id: '"+tt.id+"'}, raft: {peers: '1=127.0.0.1:7400,2=127.0.0.2:7400'}}"))
		out, _, err := runCommand(membersSetCommand(), "--admin", s.URL, tt.flag)
		if err != nil {
			out = err.Error()
		}
		if !strings.Contains(out, tt.want) || orders.Load() > 0 {
			t.Errorf("%+v: %d orders, %s", tt, orders.Load(), out)
		}
	}
}
