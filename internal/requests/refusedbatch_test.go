package requests_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// A producer goes on after a first batch that was refused, also at the next leader.
func TestRefusedFirstBatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		group, pid := clustertest.TopicGroup(topic, 0), fsm.ClientProducerBase
		refuse := func(m *clustertest.Member) bool {
			r.LevelIs(m, fsm.FeatureLevel)
			r.Sees(m, "the topic", func(s *clientview.Published) bool { return s.View.Topics.Named("t") != nil })
			noted := make(chan bool)
			m.Cluster.Refused(proxy.RefusedBatch{Partition: topic.At(0), Producer: pid, Count: 2}, time.Now().Add(clustertest.Wait), func(ok bool) { noted <- ok })
			return <-noted
		}
		var lead *clustertest.Member
		r.Until("the leader notes the refusal", func() bool { lead = r.LeaderOf(group); return refuse(lead) })
		r.Stop(lead.ID)
		produce := func(sequence int32) (a proxy.AppendResult) {
			r.Until("a leader's verdict", func() bool {
				a = r.Produce(r.LeaderOf(group), topic, 0, clustertest.Batch(pid, sequence, "v"))
				return !kerr.IsRetriable(kerr.ErrorForCode(a.Code))
			})
			return a
		}
		if a := produce(3); a.Code != kerr.OutOfOrderSequenceNumber.Code {
			t.Errorf("a batch that overtakes the next one: %+v", a)
		}
		if a := produce(2); a.Code != 0 || a.BaseOffset != 0 {
			t.Errorf("the next batch: %+v", a)
		}
	})
}
