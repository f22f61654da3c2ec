package retention

import (
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
)

// What both brokers have deleted is gone. The witness is no broker that may still have it.
func TestWitnessHasNoLogStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		group := clustertest.TopicGroup(topic, 0)
		m, tp := r.LeaderOf(group), fsm.TP{Topic: topic.ID}
		r.Submit(m.Node, group, fsm.KindKeepSpans, fsm.KeepSpans{})
		found := (&Enforcer{node: m.Node}).unreconciledOf(m.Node.Group(group), map[fsm.TP]int64{tp: 5})
		if len(found) != 1 {
			t.Fatalf("unsettled: %+v", found)
		}
		found[0].limits, found[0].brokerRetentionEnd = limits{-1, -1}, 0
		logs := peerMemLogs{1: {start: 5}, 2: {start: 5}}
		s := &reconciliation{unreconciled: found[0], self: m.ID, broker: logs[m.ID], peers: logs}
		if err := s.askStarts(t.Context()); err != nil {
			t.Fatal(err)
		}
		if start, err := s.committableStart(t.Context(), moment{}); start != 5 || err != nil {
			t.Errorf("the log is to start at %d: %v", start, err)
		}
	})
}
