package main

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/internal/cluster/status"
)

// clusterWithNode2 is node 1 of a cluster in which node 2 has a state.
func clusterWithNode2(t *testing.T, clusterID, state string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = status.Cluster{ClusterID: clusterID}
		if r.URL.Path == "/members" {
			answer = []status.Member{{ID: 1, State: "member", Incarnation: "a", Leads: []uint32{0}}, {ID: 2, State: state}}
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestPackageIsRemovableOnlyAfterItsNode(t *testing.T) {
	for _, c := range []struct {
		cluster, state string
		code           int
	}{
		{"shop", "member", exitFailed},
		{"shop", "leaving", exitFailed},
		{"shop", "gone", 0},
		{"another", "gone", exitFailed},
	} {
		addr, etc := clusterWithNode2(t, c.cluster, c.state), t.TempDir()
		host, _, _ := net.SplitHostPort(addr)
		for file, text := range map[string]string{
			"systemd/system/multi-user.target.wants/lockstep.service": "",
			"lockstep/lockstep.yaml": fmt.Sprintf("{node: {id: 2}, cluster: {id: shop}, data_dir: %q, admin: {listen: %q}, raft: {peers: ['1=%s:7400']}}",
				t.TempDir(), addr, host),
		} {
			if err := os.MkdirAll(filepath.Dir(filepath.Join(etc, file)), 0o700); err != nil {
				t.Fatal(err)
			}
			writeFile(t, filepath.Join(etc, file), []byte(text))
		}

		t.Setenv(configVariable, filepath.Join(etc, "lockstep/lockstep.yaml"))
		_, code, err := runCommand(initRemovableCommand())
		if code != c.code || code != 0 && !strings.Contains(err.Error(), "lockstep leave --keep-this-broker") {
			t.Errorf("%s in the cluster %s: exit %d, %v", c.state, c.cluster, code, err)
		}
	}
}

// The node has left, but the broker does not have the clients' port yet.
func TestPackageStaysUntilLeavingHasFinished(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(configVariable, filepath.Join(dir, "lockstep.yaml"))
	writeFile(t, filepath.Join(dir, "lockstep.yaml"), fmt.Appendf(nil, "{node: {id: 1}, data_dir: %q}", dir))
	writeFile(t, filepath.Join(dir, "leaving.json"), []byte(`{"stage":"left","kept":1}`))
	if _, code, err := runCommand(initRemovableCommand()); code != 0 {
		t.Errorf("after leaving: exit %d, %v", code, err)
	}

	writeFile(t, filepath.Join(dir, "unfinished.json"), nil)
	if _, code, err := runCommand(initRemovableCommand()); code != exitFailed {
		t.Errorf("while leaving: exit %d, %v", code, err)
	}
}
