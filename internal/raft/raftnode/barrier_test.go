package raftnode

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// A leader proposes its barrier again when a leadership transfer that refused it has failed.
// Else it would lead in Raft alone, and no client could write.
//
// Time is simulated, so the transfer cannot end before the barrier meets it.
func TestBarrierDuringATransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := raft.Server{Suffrage: raft.Nonvoter, ID: "silent", Address: "silent"}
		leader := onlyVoter(t, silent)
		transfer := leader.LeadershipTransferToServer(silent.ID, silent.Address)
		synctest.Wait()
		if err := leader.Barrier(0).Error(); !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			t.Fatalf("a barrier during the transfer: %v, want it refused", err)
		}
		if err := awaitBarrier(t.Context(), leader); err != nil {
			t.Errorf("no barrier: %v", err)
		}
		if transfer.Error() == nil {
			t.Error("leadership went to a server that never answers")
		}
	})
}

// onlyVoter returns the leader of a group whose other server never responds.
func onlyVoter(t *testing.T, silent raft.Server) *raft.Raft {
	addr, trans := raft.NewInmemTransport("leader")
	_, unread := raft.NewInmemTransport(silent.Address)
	trans.Connect(silent.Address, unread)
	conf := raft.DefaultConfig()
	conf.LocalID, conf.Logger = "leader", hclog.NewNullLogger()
	store := raft.NewInmemStore()
	r, err := raft.NewRaft(conf, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), trans)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Shutdown().Error(); err != nil {
			t.Error(err)
		}
		<-time.After(time.Minute) // Raft does not wait for its last heartbeat
	})
	servers := []raft.Server{{ID: conf.LocalID, Address: addr}, silent}
	if err := r.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		t.Fatal(err)
	}
	<-r.LeaderCh()
	return r
}
