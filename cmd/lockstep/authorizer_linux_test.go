package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
)

func TestAuthorizerRemoveNamesOpenNodesAndAsks(t *testing.T) {
	st := status.Cluster{Authorizer: fsm.AuthorizerRequired, Nodes: []status.Node{
		{ID: 1, Broker: status.Broker{State: "up"}},
		{ID: 2, Broker: status.Broker{State: "down"}},
		{ID: 3, Broker: status.Broker{State: "up", MissingAuthorizer: true}},
		{ID: 4, Witness: true},
	}}
	var removed atomic.Bool
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			removed.Store(true)
		}
		_ = json.NewEncoder(w).Encode(st) // the command fails without it
	}))
	defer node.Close()

	for name, c := range map[string]struct {
		in            io.Reader
		flags         []string
		asks, removes bool
	}{
		"a script":    {in: strings.NewReader("no\n"), removes: true},
		"only return": {in: terminalWith(t, ""), asks: true},
		"yes":         {in: terminalWith(t, "yes"), asks: true, removes: true},
		"--yes":       {in: terminalWith(t, "no"), flags: []string{"--yes"}, removes: true},
	} {
		var stderr strings.Builder
		cmd := authorizerCommand()
		cmd.SetIn(c.in)
		cmd.SetErr(&stderr)
		_, code, err := runCommand(cmd, append([]string{"remove", "--admin", node.Listener.Addr().String()}, c.flags...)...)

		said := stderr.String()
		if removed.Swap(false) != c.removes || (code == 0) != c.removes || strings.Contains(said, "[y/N]") != c.asks {
			t.Errorf("%s: exit %d, %v: %s", name, code, err, said)
		}
		if !strings.Contains(said, "node 3 opens at once") || !strings.Contains(said, "node 2 opens if") ||
			strings.Contains(said, "node 1") || strings.Contains(said, "node 4") {
			t.Errorf("%s: the wrong nodes are named: %s", name, said)
		}
	}
}
