package raftnode

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
)

// The second node that stands wins, so the witness stands first.
func TestWitnessStandsFirst(t *testing.T) {
	for id, want := range map[int32]time.Duration{3: 0, 2: 1} {
		n := New(Config{DataDir: t.TempDir(), ClusterID: "c", NodeID: id, Groups: 1, Self: fsm.CatalogNode{Witness: id == 3},
			Peers: map[int32]string{1: "127.0.0.1:1", 2: "127.0.0.1:2", 3: "127.0.0.1:3"}, Logger: hclog.NewNullLogger()})
		if err := n.Init(); err != nil {
			t.Fatal(err)
		}
		if n.NoteRole(3, true); n.rank(1) != want {
			t.Errorf("node %d has rank %d", id, n.rank(1))
		}
	}
}
