package monitor_test

import (
	"encoding/json"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
	"lockstep/transport"
)

// FuzzAnnouncements gives a node what another one may announce. The node refuses it, or can work with it.
func FuzzAnnouncements(f *testing.F) {
	seed := func(a announce.Announcement) {
		raw, err := json.Marshal(a)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(raw)
	}
	groups := []announce.GroupReport{{Group: 0, Role: "leader", Leading: true, Term: 2, AppliedIndex: 9, Servers: map[int32]bool{1: true, 2: true}},
		{Group: 1, Role: "follower", Reasons: []apply.PartitionStatus{{Topic: "t", TopicID: 3, State: replicastate.Copying}},
			Table: replicastate.TableOf(replicastate.Ready, map[fsm.TP]replicastate.State{{Topic: 3}: replicastate.Copying})},
		{Group: 2, Role: announce.RoleAway, Table: replicastate.Table{Unserved: replicastate.Set{3: {0}}}}}
	seed(announce.Announcement{Node: 2, Process: "a", Number: 1, Broker: announce.BrokerReport{Up: true}, Groups: groups, Recovery: &announce.RecoveryReport{}})
	seed(announce.Announcement{Node: 3, Groups: groups})
	f.Add([]byte(`{"node":2,"groups":[{"group":0,"missing":{"partitions":{"3":[0]}},"unsound":2,"troubled":[{"state":"opening"}]},{"group":1},{"group":2}]}`))
	n := raftnode.New(raftnode.Config{ClusterID: "test", NodeID: 1, DataDir: f.TempDir(), Version: "test", Groups: clustertest.Groups,
		Listen: "127.0.0.1:1", Peers: map[int32]string{1: "127.0.0.1:1", 2: "127.0.0.1:2"}, Logger: hclog.NewNullLogger()})
	if err := n.Init(); err != nil {
		f.Fatal(err)
	}
	c := clustertest.New(clustertest.Config{Self: 1, ClusterID: "test", Groups: clustertest.Groups, Logger: hclog.NewNullLogger(),
		Broker: func() announce.BrokerReport { return announce.BrokerReport{Up: true} }}, n, clustertest.NewApplier(n))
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
		clientview.New(clientview.Config{Self: 1, Logger: hclog.NewNullLogger()}, n, c.Monitor, clustertest.NewApplier(n)) // builds a view
		c.Status()
		c.Members()
		c.Sources(fsm.TP{Topic: 3})
		c.OthersDurable(1, 5)
	})
}
