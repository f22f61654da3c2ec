package controller_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/testkit/clustertest"
)

// verifying makes node 2 respond with what proofs returns.
func verifying(r *clustertest.Rig, proofs func(topic uint64, waited time.Duration) []repair.PartitionProof) {
	two := r.Members[2].Applier
	two.Edit(func() {
		two.Replica.OnVerify = func(_ context.Context, req repair.VerifyRequest) repair.VerifyResponse {
			topic := req.Logs[0].TP.Topic
			return repair.VerifyResponse{Proofs: map[uint64][]repair.PartitionProof{topic: proofs(topic, req.Waited)},
				Read: 1, Progress: &repair.VerifyProgress{Partitions: 1, Seconds: 3600}}
		}
	})
}

func TestLongRebuildHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, large := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, large uint64) {
			verifying(r, func(topic uint64, _ time.Duration) []repair.PartitionProof {
				return []repair.PartitionProof{{Ready: topic != large, Pending: topic == large}}
			})
		})
		m := r.Members[3]
		r.Reports(m, "the time left", func(s status.Cluster) bool {
			return slices.ContainsFunc(s.Problems(), func(p string) bool { return strings.Contains(p, "about 60 min left") })
		})

		small := r.Create(r.Members[1], "small", 1).ID
		m.Applier.Edit(func() {
			m.Applier.Damage = append(m.Applier.Damage, apply.Damage{Topic: small, Name: "small", Partitions: []apply.PartitionStatus{{TopicID: small}}})
		})
		r.Until("the small topic's rebuild", func() bool {
			left := m.Applier.Damaged()
			return len(left) == 1 && left[0].Topic == large
		})
	})
}

func TestAttemptsOfARebuildAreOneWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, _ uint64) {
			verifying(r, func(_ uint64, waited time.Duration) []repair.PartitionProof {
				proofs := proofsOf(0, 0, 0)
				if waited < 2*time.Second {
					proofs[0] = repair.PartitionProof{Filling: true} // ends the attempt
				}
				return proofs
			})
		})
		r.Until("the rebuild", func() bool { return len(r.Members[3].Applier.Damaged()) == 0 })
	})
}

func TestRebuildNoticesALossAtThePeerThatFinishedFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, _ uint64) {
			one := r.Members[1].Applier
			verifying(r, func(_ uint64, waited time.Duration) []repair.PartitionProof {
				if waited < 6*time.Second {
					return []repair.PartitionProof{{Pending: true}}
				}
				one.Edit(func() { one.Proofs[0] = repair.PartitionProof{Reason: "quarantined corrupt"} })
				return proofsOf(0, 0, 0)
			})
		})

		<-time.After(8 * time.Second)
		if _, rebuilt := rebuildCalls(r.Members[3].Applier); len(rebuilt) > 0 {
			t.Fatal("the replica was deleted")
		}
		awaitStage(r, r.Members[3], announce.StageFrozen)
	})
}

func TestForceDoesNotWaitForASlowPeer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, _ uint64) {
			verifying(r, func(uint64, time.Duration) []repair.PartitionProof { return []repair.PartitionProof{{Pending: true}} })
		})
		m := r.Members[3]
		awaitStage(r, m, announce.StageVerifying)

		if err := m.Cluster.Rebuild("t", rebuild.Options{Force: true}); err != nil {
			t.Fatal(err)
		}
		r.Until("the rebuild", func() bool { return len(m.Applier.Damaged()) == 0 })
	})
}
