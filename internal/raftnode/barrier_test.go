package raftnode

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// A leader proposes its barrier again when a leadership transfer that refused it has failed.
// Else it would lead in Raft alone, and no client could write.
func TestBarrierDuringATransfer(t *testing.T) {
	c := raft.MakeCluster(3, t, nil)
	defer c.Close()
	leader := c.Leader()
	for _, s := range leader.GetConfiguration().Configuration().Servers {
		if _, id := leader.LeaderWithID(); s.ID == id {
			continue
		}
		c.Disconnect(s.Address)
		transfer := leader.LeadershipTransferToServer(s.ID, s.Address)
		for !errors.Is(leader.Barrier(0).Error(), raft.ErrLeadershipTransferInProgress) {
			if leader.State() != raft.Leader {
				t.Fatal("leadership was lost: this shows nothing")
			}
		}
		if err := awaitBarrier(t.Context(), leader); err != nil {
			t.Errorf("no barrier: %v", err)
		}
		if transfer.Error() == nil {
			t.Error("leadership went to a server that is cut off")
		}
		return
	}
}
