package requests_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
	"lockstep/internal/testkit/samples"
	"lockstep/proxy"
)

func TestAcknowledgementHasTheLogStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.LevelIs(r.Members[1], fsm.FeatureLevel)
		m := newMerging(t, r, "t")
		tp := fsm.TP{Topic: m.topic.ID}
		group := clustertest.TopicGroup(m.topic, 0)

		m.send(0, time.Hour)
		m.waiters(1)[0](nil)
		r.Submit(m.lead.Node, group, fsm.KindLogStart, fsm.LogStart{TP: tp, Offset: 1})

		acks := map[string]<-chan proxy.AppendResult{"alone": m.send(1, time.Hour)}
		stored := m.waiters(1)[0]
		acks["merged"] = m.send(2, time.Hour)
		acks["duplicate"] = m.send(1, time.Hour)
		stored(nil)
		m.lead.Applier.Release(nil)

		for name, ack := range acks {
			if a := <-ack; a.Code != 0 || a.LogStartOffset != 1 {
				t.Errorf("%s: %+v", name, a)
			}
		}

		result, err := m.lead.Node.Group(group).ProposeAndWait(r.Ctx(), samples.InTransaction(t, tp, 9, 0))
		if err != nil || result.Verdict != fsm.Appended || result.LogStart != 1 {
			t.Errorf("in a transaction: %+v, %v", result, err)
		}
	})
}
