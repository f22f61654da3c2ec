package raftnode

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
)

// beginTransfer starts a transfer of the catalog's group to the leader's next node, after harm has been done to that node.
func (c *sickCluster) beginTransfer(harm func(target int32)) (leader *Node, ended <-chan error) {
	leader = c.leader(fsm.CatalogGroup)
	target := leader.cfg.NodeID%3 + 1
	harm(target)

	result := make(chan error, 1)
	go func() { result <- leader.Catalog().Transfer(c.ctx(), target, "a test wants it") }()
	return leader, result
}

// timeToCommit proposes on one node only.
func (c *sickCluster) timeToCommit(n *Node) (time.Duration, error) {
	began := time.Now()
	_, err := n.Catalog().ProposeAndWait(c.ctx(), fsm.Control(fsm.KindExpireProducers, fsm.ExpireProducers{}))
	return time.Since(began), err
}

func TestTransferToAFrozenNodeDelaysNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, false)
		leader, ended := c.beginTransfer(func(target int32) { c.isolate(target) })
		<-time.After(100 * time.Millisecond)

		if took, err := c.timeToCommit(leader); err != nil || took > 10*time.Millisecond {
			t.Errorf("a proposal during the transfer takes %s: %v", took, err)
		}
		if err := <-ended; !errors.Is(err, errTargetUnreachable) {
			t.Errorf("the transfer ends with %v", err)
		}
		if !leader.Catalog().HoldsLease() {
			t.Error("the leader has given up its read lease, although it sent no TimeoutNow")
		}
	})
}

// The target responds to heartbeats, but its disk takes no entry. With the library's transfer, the second attempt blocks the group
// until the leader restarts.
func TestFailedTransfersReleaseTheProposals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, false)
		for range 3 {
			began := time.Now()
			leader, ended := c.beginTransfer(func(target int32) {
				c.stall(4*time.Second, target)
				c.write(1)
			})
			<-time.After(100 * time.Millisecond)

			timeout := leader.Catalog().ElectionTimeout()
			if took, err := c.timeToCommit(leader); err != nil || took < timeout/2 || took > timeout {
				t.Errorf("a proposal during the transfer takes %s, with an election timeout of %s: %v", took, timeout, err)
			}
			if err := <-ended; !errors.Is(err, errTargetBehind) || time.Since(began) > 2*timeout {
				t.Errorf("the transfer ends after %s with %v", time.Since(began), err)
			}
		}
		<-time.After(4 * time.Second)
	})
}

func TestTransferNamesTheLeadersOwnDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, false)
		_, ended := c.beginTransfer(func(int32) {
			leader := c.leader(fsm.CatalogGroup)
			c.stall(3*time.Second, leader.cfg.NodeID)
			leader.Catalog().Raft().Barrier(0)
		})
		if err := <-ended; !errors.Is(err, errOwnLogBusy) {
			t.Errorf("the transfer ends with %v", err)
		}
		<-time.After(3 * time.Second)
	})
}

// If proposals went on, the target would lack the newest entry, and lose its election.
func TestTransferUnderLoadTakesOneElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, false)
		c.slow(5*time.Millisecond, 1, 2, 3)
		for range 6 {
			old := c.leader(fsm.CatalogGroup)
			term, refused := old.Catalog().term(), make(chan error, 1)
			go func() {
				var err error
				for err == nil {
					_, err = c.timeToCommit(old)
				}
				refused <- err
			}()
			<-time.After(50 * time.Millisecond)

			if _, ended := c.beginTransfer(func(int32) {}); <-ended != nil {
				t.Fatal("the transfer has failed")
			}
			next := c.successor(old, 100*time.Millisecond)
			if next.cfg.NodeID != old.cfg.NodeID%3+1 || next.Catalog().term() != term+1 {
				t.Fatalf("node %d leads in term %d, after node %d in term %d", next.cfg.NodeID, next.Catalog().term(), old.cfg.NodeID, term)
			}
			if err := <-refused; !errors.Is(err, proposer.ErrNotLeader) {
				t.Errorf("a proposal during the transfer ends with %v", err)
			}
		}
	})
}

func TestLeaderDoesNotRemoveItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		leader := newSickCluster(t, false).leader(fsm.CatalogGroup)
		if err := leader.Catalog().Remove(string(leader.serverID())); err == nil || len(leader.Catalog().Voters()) != 3 {
			t.Errorf("the voters are %v after %v", leader.Catalog().Voters(), err)
		}
	})
}
