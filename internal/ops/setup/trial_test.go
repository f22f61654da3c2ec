package setup

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"testing"
)

func TestTrialNamesAllThatTheNodeLacks(t *testing.T) {
	s := newComposeSite(t, shopCompose).create()
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1}))
	cfg := s.config(1)
	cfg.DataDir = t.TempDir()
	cfg.Raft.Listen = "127.0.0.1:0"
	cfg.Admin.Listen = "127.0.0.1:0"

	resolve := func(name string) ([]string, error) {
		if name == "unknown" {
			return nil, errors.New("no such host")
		}
		return []string{name}, nil
	}
	setMember := func(member bool) {
		const identity = `{"cluster_id": %q, "node_id": 1, "incarnation": "a", "groups": %d, "member": %t}`
		write(t, filepath.Join(cfg.DataDir, "identity.json"), fmt.Sprintf(identity, cfg.Cluster.ID, cfg.Raft.Groups, member))
	}

	setMember(false)
	if err := TryNode(cfg, []string{"192.0.2.1"}, resolve); err != nil {
		t.Fatal(err)
	}

	taken := must(net.Listen("tcp", "127.0.0.1:0"))
	defer taken.Close()
	cfg.Raft.Listen = taken.Addr().String()
	cfg.Admin.TokenFile += ".missing"
	setMember(true)

	err := TryNode(cfg, []string{"unknown", "127.0.1.1"}, resolve)
	for _, want := range []string{"free that port", "token.missing", "has a cluster already", "machine unknown", "leads to loopback"} {
		wantError(t, err, want)
	}
}
