package requests_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// unwrittenBatch is a committed batch at offset 1 that no broker has yet.
type unwrittenBatch struct {
	*clustertest.Rig
	topic *proxy.Topic
	lead  *clustertest.Member
	got   chan proxy.AppendResult
}

func strand(t *testing.T, idempotent bool) *unwrittenBatch {
	r := clustertest.Running(t, nil)
	s := &unwrittenBatch{Rig: r, topic: r.Create(r.Members[1], "t", 1), got: make(chan proxy.AppendResult, 2)}
	s.lead = r.LeaderOf(clustertest.TopicGroup(s.topic, 0))
	pid := int64(-1)
	if idempotent {
		pid = fsm.ClientProducerBase
	}
	r.Produce(s.lead, s.topic, 0, clustertest.Batch(pid, 0, "first"))
	s.brokersEndAt(1)
	s.lead.Applier.Edit(func() { s.lead.Applier.Stalled = true })
	s.lead.Cluster.Append(s.topic, 0, kafkawire.Part{Batch: clustertest.Batch(pid, 1, "stranded")}, time.Now().Add(time.Hour), func(a proxy.AppendResult) { s.got <- a })
	r.Until("the batch is committed", func() bool {
		s.lead.Applier.Mu.Lock()
		defer s.lead.Applier.Mu.Unlock()
		return len(s.lead.Applier.Waiters) > 0
	})
	return s
}

func (s *unwrittenBatch) brokersEndAt(end int64) {
	for _, m := range s.Members {
		m.Applier.Edit(func() { m.Applier.Ends = map[fsm.TP]int64{{Topic: s.topic.ID}: end} })
	}
}

// handOver stops the leader's broker, and returns when another node leads.
func (s *unwrittenBatch) handOver() {
	s.lead.Broker.Set(announce.BrokerReport{Error: "connection refused"})
	s.Sees(s.lead, "another leader", func(p *clientview.Published) bool {
		id := p.Leaders[clustertest.TopicGroup(s.topic, 0)]
		return id > 0 && id != s.lead.ID
	})
}

func (s *unwrittenBatch) answer() proxy.AppendResult {
	s.T.Helper()
	select {
	case a := <-s.got:
		return a
	case <-s.Ctx().Done():
		s.T.Fatal("the client waits for a broker that is gone")
		return proxy.AppendResult{}
	}
}

// A committed batch that the leader's broker never reports is acknowledged when the next leader's
// broker has it, and no sooner.
func TestStrandedBatchIsAcknowledged(t *testing.T) {
	t.Parallel()
	for name, local := range map[string]error{"broker stops": nil, "quarantine": apply.ErrQuarantined, "snapshot": apply.ErrSkipped} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := strand(t, false)
				if local != nil {
					s.lead.Applier.Release(local)
				}
				s.handOver()
				if len(s.got) > 0 {
					t.Fatalf("told %+v before any broker has the batch", <-s.got)
				}
				s.brokersEndAt(2)
				if a := s.answer(); a.Code != 0 || a.BaseOffset != 1 {
					t.Errorf("told %+v, want offset 1", a)
				}
				s.lead.Applier.Release(apply.ErrClosed) // a late answer of the broker
				if len(s.got) > 0 {
					t.Errorf("told a second time: %+v", <-s.got)
				}
			})
		})
	}
}

// Whatever keeps a node from acknowledging a batch that is or may be committed, the error is the
// one that leaves the outcome open.
func TestUnknownIsNeverCalledNotWritten(t *testing.T) {
	t.Parallel()
	for name, happen := range map[string]func(*unwrittenBatch){
		"no broker gets it":          (*unwrittenBatch).handOver,
		"quarantine, no hand-over":   func(s *unwrittenBatch) { s.lead.Applier.Release(apply.ErrQuarantined) },
		"the node gave up the group": func(s *unwrittenBatch) { s.lead.Applier.Release(apply.ErrNotOpen) },
		"the majority goes before the commit": func(s *unwrittenBatch) {
			s.Stop(raftnode.Without([]int32{1, 2, 3}, s.lead.ID)[0])
			s.lead.Applier.Release(nil)
			s.answer()
			s.Members[raftnode.Without([]int32{1, 2, 3}, s.lead.ID)[1]].Node.DisableRaft()
			log := s.lead.Node.Group(clustertest.TopicGroup(s.topic, 0))
			before := log.LogStatus().LastIndex
			s.lead.Cluster.Append(s.topic, 0, kafkawire.Part{Batch: clustertest.Batch(fsm.ClientProducerBase, 2, "in doubt")}, time.Now().Add(time.Hour), func(a proxy.AppendResult) {
				if log.LogStatus().LastIndex == before { // the lease ended first: "not written" is true
					a.Code = kerr.RequestTimedOut.Code
				}
				s.got <- a
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := strand(t, true)
				happen(s)
				if a := s.answer(); a.Code != kerr.RequestTimedOut.Code {
					t.Errorf("told %+v, want REQUEST_TIMED_OUT", a)
				}
			})
		})
	}
}
