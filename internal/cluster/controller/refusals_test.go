package controller_test

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/testkit/clustertest"
)

// A follower or leader that was never given the refused batch does not prevent the truncation.
// That happens if a leader's snapshot carried it past the batch. A leader then learns of the
// refusal from the others.
func TestTruncationWithANodeThatLacksTheBatch(t *testing.T) {
	t.Parallel()
	for name, missing := range map[string]func(r *clustertest.Rig, group uint32) []int32{
		"a follower": func(r *clustertest.Rig, group uint32) []int32 { return []int32{r.LeaderOf(group).ID%3 + 1} },
		"the leader": func(r *clustertest.Rig, group uint32) []int32 { return []int32{r.LeaderOf(group).ID} },
		"two of them": func(r *clustertest.Rig, group uint32) []int32 {
			id := r.LeaderOf(group).ID
			return []int32{id, id%3 + 1}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := clustertest.Running(t, nil)
				tp, group, index := refusedBatch(t, r, nil)
				b := apply.Batch{TP: tp, Index: index}
				lack := make(map[int32]bool)
				for _, id := range missing(r, group) {
					lack[id] = true
				}
				for id, m := range r.Members {
					said := apply.BatchRefused
					if lack[id] {
						said = apply.BatchMissing
					}
					setBatchStatus(m, group, b, said)
				}
				for _, m := range r.Members {
					r.HoldsPartition(m, group, tp, "the cut", func(p *fsm.Partition) bool { return p.NextOffset == 0 })
					m.Applier.Edit(func() {
						if m.Applier.Refused.Pledges == 0 || len(m.Applier.Refused.Guilty) > 0 {
							t.Errorf("node %d pledged %d times, quarantined %v", m.ID, m.Applier.Refused.Pledges, m.Applier.Refused.Guilty)
						}
					})
				}
			})
		})
	}
}

// Votes are kept while a truncation that relies on them may be on its way, even if a node
// gives no truncation vote any more.
func TestPledgesOutliveAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		tp, group, index := refusedBatch(t, r, nil)
		b := apply.Batch{TP: tp, Index: index}
		lead := r.LeaderOf(group)
		waverer := r.Members[lead.ID%3+1].Applier
		waverer.Edit(func() { waverer.Refused.NoTruncationVote = true })
		rs := lead.Cluster
		rs.NoteTruncation(b)
		for _, m := range r.Members {
			setBatchStatus(m, group, b, apply.BatchRefused)
		}
		asked := func(n int) func(status.Cluster) bool {
			return func(status.Cluster) bool {
				waverer.Mu.Lock()
				defer waverer.Mu.Unlock()
				return waverer.Refused.Pledges >= n
			}
		}
		r.Reports(lead, "pledges asked for", asked(3))
		lead.Applier.Edit(func() {
			if lead.Applier.Refused.Released > 0 {
				t.Errorf("pledges were given back %d times while a cut may be on its way", lead.Applier.Refused.Released)
			}
		})
		rs.TruncationResolved(b)
		r.Reports(lead, "pledges given back", func(status.Cluster) bool {
			lead.Applier.Mu.Lock()
			defer lead.Applier.Mu.Unlock()
			return lead.Applier.Refused.Released > 0
		})
	})
}

// If a leader began while the refused batch was in the log, it does not wait for that batch
// after the truncation.
func TestTruncationUnderALaterLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		tp, group, index := refusedBatch(t, r, nil)
		b := apply.Batch{TP: tp, Index: index}
		for _, m := range r.Members {
			m.Applier.Edit(func() { m.Applier.Ends = map[fsm.TP]int64{tp: 0} })
		}
		next := r.LeaderOf(group).ID%3 + 1
		if err := r.LeaderOf(group).Cluster.Transfer(r.Ctx(), group, next); err != nil {
			t.Fatal(err)
		}
		lead := r.Members[next]
		r.Reports(lead, "office", func(status.Cluster) bool { return lead.Node.Group(group).Leading.Get() != nil })
		office := lead.Node.Group(group).Leading.Get()
		if office.Required[tp] != 1 {
			t.Fatalf("the next leader begins at offset %d", office.Required[tp])
		}
		r.Sees(lead, "no leader of the partition", func(s *clientview.Published) bool { return clustertest.Leads(s, "t", 0) <= 0 })
		for _, m := range r.Members {
			setBatchStatus(m, group, b, apply.BatchRefused)
		}
		r.HoldsPartition(lead, group, tp, "the cut", func(p *fsm.Partition) bool { return p.NextOffset == 0 })
		lead.Applier.Edit(func() { lead.Applier.Refused.Refused = nil })
		r.Sees(lead, "the leader of the partition", func(s *clientview.Published) bool { return clustertest.Leads(s, "t", 0) == next })
		if lead.Node.Group(group).Leading.Get() != office {
			t.Error("it was elected once more meanwhile")
		}
	})
}

// If one node may have the batch and cannot say, nothing is truncated until an operator removes
// that node.
func TestTruncationAfterANodeIsRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		tp, group, index := refusedBatch(t, r, nil)
		lead := r.LeaderOf(group)
		out := lead.ID%3 + 1
		b := apply.Batch{TP: tp, Index: index}
		for id, m := range r.Members {
			if id != out {
				setBatchStatus(m, group, b, apply.BatchRefused)
			}
		}
		if _, err := lead.Cluster.RemoveNode(r.Ctx(), out, false); err != nil {
			t.Fatal(err)
		}
		r.HoldsPartition(lead, group, tp, "the cut", func(p *fsm.Partition) bool { return p.NextOffset == 0 })
		for _, s := range lead.Node.Group(group).Servers() {
			if s.Node == out {
				t.Errorf("cut while node %d, which may hold the batch, is in the group", out)
			}
		}
	})
}

// A node forgets a refusal that no other node reports any more. Queries do not keep it alive.
func TestPeerRefusalsExpire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		tp, group, index := refusedBatch(t, r, map[int32]string{1: apply.BatchMissing, 2: apply.BatchMissing, 3: apply.BatchUnknown})
		said := apply.Refusal{Group: group, TP: tp, Topic: "t", Index: index, Code: kerr.InvalidRecord.Code}
		for id := int32(1); id <= 2; id++ {
			r.Members[id].Cluster.NotePeerRefusal(said)
		}
		for id := int32(1); id <= 2; id++ {
			rs := r.Members[id].Cluster
			if id == 1 && len(rs.PeerRefusals()) != 1 {
				t.Error("what was just said is forgotten")
			}
			r.Reports(r.Members[id], "nothing that is refused", func(status.Cluster) bool { return len(rs.PeerRefusals()) == 0 })
		}
	})
}
