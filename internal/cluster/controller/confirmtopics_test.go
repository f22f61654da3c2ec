package controller_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/testkit/clustertest"
)

// The confirmation needs no more than a majority, and does not wait for raft.commit_timeout.
func TestMajorityConfirmsADeletionAtOnce(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		newRig func(*testing.T, func(*clustertest.Config)) *clustertest.Rig
		start  func(*clustertest.Rig)
		cutOff bool // node 3, after the topic was created
	}{
		"three members": {newRig: clustertest.NewRig, start: func(r *clustertest.Rig) { r.Start(1, 2, 3) }},
		"one member": {newRig: clustertest.NewRig, start: func(r *clustertest.Rig) {
			r.Peers = map[int32]string{1: r.Peers[1]}
			r.Start(1)
		}},
		"a broker and a witness": {newRig: clustertest.NewRig, start: func(r *clustertest.Rig) {
			r.Witness = 3
			r.RunWitnessed()
			r.Stop(2)
			r.Settle() // a command that is still forwarded to node 2 has an unknown outcome
		}},
		"a node that does not respond": {newRig: clustertest.NewLinked, cutOff: true, start: func(r *clustertest.Rig) {
			r.Start(1, 2, 3)
			r.Sees(r.Members[1], "the usual leaders", func(p *clientview.Published) bool { return slices.Equal(p.Leaders, []int32{1, 2, 3}) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := test.newRig(t, nil)
				r.EditNode = func(cfg *raftnode.Config) { cfg.Timing.CommitTimeout = 200 * time.Millisecond }
				test.start(r)
				r.LevelIs(r.Members[1], fsm.FeatureLevel)
				topic := r.Create(r.Members[1], "t", 1)
				leader := r.LeaderOf(fsm.CatalogGroup)
				if test.cutOff {
					r.Cut(3, 1, 2)
					r.Sees(leader, "a successor of node 3", func(p *clientview.Published) bool { return p.Leaders[2] == 1 || p.Leaders[2] == 2 })
				}

				began := time.Now()
				// The catalog's last entry may be a commit of offsets. Its proposer does not send the commit index, and nor does this one.
				deletion := fsm.Control(fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: topic.ID})
				if _, err := leader.Node.Catalog().ProposeAndWait(r.Ctx(), deletion); err != nil {
					t.Fatal(err)
				}
				r.Holds(leader, fsm.CatalogGroup, "the deletion", func(s *fsm.Group) bool { return s.Catalog.WasDeleted(topic.ID) })
				if took := time.Since(began); took > 100*time.Millisecond {
					t.Errorf("the deletion took %s", took)
				}
			})
		})
	}
}
