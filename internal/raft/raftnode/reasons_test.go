package raftnode

import (
	"encoding/json"
	"testing"
	"testing/synctest"

	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

func TestJoinResponseClassifiesItsReason(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()

		for caller, want := range map[int32]finding.Kind{3: finding.WrongDataDir, 9: finding.NotVoting} {
			raw, err := c.nodes[1].handleRawJoin(c.ctx(), transport.Hello{NodeID: caller, Incarnation: "another"}, []byte(`{"compares":true}`))
			var a joinResponse
			if err != nil || json.Unmarshal(raw, &a) != nil {
				t.Fatalf("%s, %v", raw, err)
			}

			if a.ProblemKind != want || a.KnowsOther != (caller == 3) || a.KnowsNone != (caller == 9) {
				t.Errorf("node %d gets %s", caller, raw)
			}
		}
	})
}
