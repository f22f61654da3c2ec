package monitor_test

import (
	"encoding/json"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/testkit/clustertest"
	"lockstep/transport"
)

// FuzzAnnouncements gives a node what another one may announce. The node refuses it, or can work with it.
func FuzzAnnouncements(f *testing.F) {
	seed := func(a monitor.Announcement) {
		raw, err := json.Marshal(a)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(raw)
	}
	groups := []monitor.GroupReport{{Group: 0, Role: "leader", Leading: true, Term: 2, AppliedIndex: 9, Servers: map[int32]bool{1: true, 2: true}},
		{Group: 1, Role: "follower", Offline: []apply.PartitionStatus{{Topic: "t", TopicID: 3, State: string(apply.StateCopying)}}, Incomplete: 1},
		{Group: 2, Role: monitor.RoleAway, NotReady: []fsm.TP{{Topic: 3}}}}
	seed(monitor.Announcement{Node: 2, Process: "a", Number: 1, Broker: monitor.BrokerReport{Up: true}, Groups: groups, Recovery: &monitor.RecoveryReport{}})
	seed(monitor.Announcement{Node: 3, Groups: groups})
	n := raftnode.New(raftnode.Config{ClusterID: "test", NodeID: 1, DataDir: f.TempDir(), Version: "test", Groups: clustertest.Groups,
		Listen: "127.0.0.1:1", Peers: map[int32]string{1: "127.0.0.1:1", 2: "127.0.0.1:2"}, Logger: hclog.NewNullLogger()})
	if err := n.Init(); err != nil {
		f.Fatal(err)
	}
	c := clustertest.New(clustertest.Config{Self: 1, ClusterID: "test", Groups: clustertest.Groups, Logger: hclog.NewNullLogger(),
		Broker: func() monitor.BrokerReport { return monitor.BrokerReport{Up: true} }}, n, clustertest.NewApplier(n))
	c.SetChanges(c.Controller)
	f.Fuzz(func(t *testing.T, payload []byte) {
		if response, err := c.HandleAnnouncement(t.Context(), transport.Hello{NodeID: 2, Incarnation: "x"}, payload); err != nil && response != nil {
			t.Errorf("an answer and an error: %q, %v", response, err)
		}
		for id, a := range c.Announcements() {
			if id != a.Node || id != 2 || len(a.Groups) != clustertest.Groups {
				t.Errorf("took an announcement of node %d with %d groups as one of node %d", a.Node, len(a.Groups), id)
			}
		}
		c.BuildView()
		c.Status()
		c.Members()
		c.Complete(fsm.TP{Topic: 3})
		c.OthersDurable(1, 5)
	})
}
