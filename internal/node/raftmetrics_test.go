package node

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
)

// The go-metrics modules each have a global sink. If the node installs its own in another module than Raft reports to, everything
// builds and runs, but no metric of Raft is exported.
func TestMetricsOfTheRaftLibraryAreExported(t *testing.T) {
	collector, err := raftMetrics()
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, commitOneEntry)

	registry := prometheus.NewRegistry()
	registry.MustRegister(collector)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, family := range families {
		names = append(names, family.GetName())
	}
	for _, want := range []string{"raft_apply", "raft_commitTime", "raft_fsm_apply", "raft_leader_dispatchLog", "raft_state_leader"} {
		if !slices.Contains(names, want) {
			t.Errorf("%s is not exported; there are only %v", want, names)
		}
	}
}

// commitOneEntry runs a Raft group of one member until it has applied an entry.
func commitOneEntry(t *testing.T) {
	cfg := raft.DefaultConfig()
	cfg.LocalID = "1"
	cfg.LogOutput = io.Discard
	store := raft.NewInmemStore()
	address, transport := raft.NewInmemTransport("")
	r, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := r.Shutdown().Error(); err != nil {
			t.Error(err)
		}
	}()
	members := raft.Configuration{Servers: []raft.Server{{ID: cfg.LocalID, Address: address}}}
	if err := r.BootstrapCluster(members).Error(); err != nil {
		t.Fatal(err)
	}
	<-r.LeaderCh()
	if err := r.Apply([]byte("entry"), 0).Error(); err != nil {
		t.Fatal(err)
	}
}
