package adopt_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/internal/adopt"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

func TestLeaveNamesAnIncompleteBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.Auto.Flush = clustertest.FlushNothing })
		topic := r.Create(r.Members[1], "t", 1)
		copying := r.Members[3].Applier
		copying.Edit(func() {
			copying.Trouble[clustertest.TopicGroup(topic, 0)] = []apply.PartitionStatus{{Topic: "t", TopicID: topic.ID, State: replicastate.Copying}}
		})
		r.Settle()

		got := r.Members[1].Cluster.Leave(r.Ctx(), adopt.LeaveRequest{})
		if got[1].Error != "" || !strings.Contains(got[3].Error, "partition t/0 is copying") {
			t.Errorf("%+v", got)
		}
	})
}
