package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"lockstep/internal/cluster/status"
)

// leadersNode accepts every request, and reports one leader of group 1 after the other. The last one stays.
func leadersNode(t *testing.T, leaders ...int32) (addr string, orders *[]string) {
	orders = new([]string)
	s := httptest.NewServer(withoutMembers(func(w http.ResponseWriter, r *http.Request) {
		var answer any = map[string]any{"ordered": true}
		if r.Method == http.MethodPost {
			*orders = append(*orders, r.URL.RawQuery)
		} else {
			answer = status.Cluster{Groups: []status.Group{{Leader: 1}, {Group: 1, Leader: leaders[0]}}}
			*orders = append(*orders, "status")
			leaders = leaders[min(1, len(leaders)-1):]
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String(), orders
}

func TestDrainWaitsForOtherLeaders(t *testing.T) {
	addr, orders := leadersNode(t, 2, 0, 3)
	if out, code, err := runCommand(drainCommand(), "2", "--admin", addr); code != 0 || !strings.Contains(out, "leads nothing") {
		t.Errorf("exit %d, %v: %s", code, err, out)
	}
	if out, code, err := runCommand(undrainCommand(), "2", "--admin", addr); code != 0 {
		t.Errorf("exit %d, %v: %s", code, err, out)
	}
	if want := []string{"address=&node=2&order=drain", "status", "status", "status", "address=&node=2&order=undrain"}; !slices.Equal(*orders, want) {
		t.Errorf("the node was asked %q", *orders)
	}
	addr, _ = leadersNode(t, 2)
	if _, code, err := runCommand(drainCommand(), "2", "--admin", addr, "--wait", "50ms"); code != exitFailed || !strings.Contains(err.Error(), "do not stop it yet") {
		t.Errorf("while the node leads: exit %d, %v", code, err)
	}
}

// Group 0 has every coordinator, and must not move by a slip.
func TestTransferWithoutAGroup(t *testing.T) {
	addr, orders := leadersNode(t, 1)
	if _, code, err := runCommand(transferCommand(), "--admin", addr); code != exitUsage || len(*orders) > 0 {
		t.Errorf("without flags: exit %d, %v, %q", code, err, *orders)
	}
	cmd, said := transferCommand(), new(bytes.Buffer)
	cmd.SetErr(said)
	if _, code, err := runCommand(cmd, "--to", "2", "--admin", addr); code != 0 || !slices.Equal(*orders, []string{"group=0&to=2"}) || !strings.Contains(said.String(), "Raft group 0 moves") {
		t.Errorf("with --to alone: exit %d, %v, %q, %q", code, err, *orders, said)
	}
}

func TestClusterOfOneGetsAdviceThatItCanFollow(t *testing.T) {
	c := newFounderCluster(t, 1, nil)
	c.start(1)
	c.founds()
	c.awaitOutput(1, drainCommand, []string{"1"}, exitFailed, `without lockstep drain.*#with-one-node`)
	c.awaitOutput(1, membersCommand, []string{"remove", "1"}, exitFailed, `only voter.*lockstep leave --keep-this-broker`)
	c.awaitOutput(1, statusCommand, nil, 0, `keep a backup on another machine.*add two nodes`)
}
