package controller_test

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
	"lockstep/transport"
)

// FuzzPeerCalls gives a node what another one may send it: calls, and announcements. The node responds or
// refuses it, and can work with what it takes.
func FuzzPeerCalls(f *testing.F) {
	seed := func(method byte, v any) {
		raw, err := json.Marshal(v)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(method, raw)
	}
	b := apply.Batch{TP: fsm.TP{Topic: 3}, Offset: 7, Index: 9}
	seed(0, controller.BatchQuery{Batch: b, Vote: true, Refusal: &apply.Refusal{Group: 1, TP: b.TP, Offset: 7, Index: 9, Code: kerr.InvalidRecord.Code}})
	seed(0, controller.BatchQuery{Batch: b, Release: true})
	seed(1, uint64(3))
	seed(2, controller.TransferRequest{Group: 1, To: 2})
	groups := []announce.GroupReport{{Group: 0, Role: "leader", Leading: true, Term: 2, AppliedIndex: 9, Servers: map[int32]bool{1: true, 2: true}},
		{Group: 1, Role: "follower", Reasons: []apply.PartitionStatus{{Topic: "t", TopicID: 3, State: replicastate.Copying}},
			Table: replicastate.TableOf(replicastate.Ready, map[fsm.TP]replicastate.State{{Topic: 3}: replicastate.Copying})},
		{Group: 2, Role: announce.RoleAway, Table: replicastate.Table{Unserved: replicastate.Set{3: {0}}}}}
	seed(3, map[string]fsm.TP{"only": b.TP})
	seed(4, repair.VerifyRequest{Waited: 1, Logs: []repair.LogToVerify{{TP: b.TP, End: 7}}})
	seed(5, announce.Announcement{Node: 2, Process: "a", Number: 1, Broker: announce.BrokerReport{Up: true}, Groups: groups})
	n := raftnode.New(raftnode.Config{ClusterID: "test", NodeID: 1, DataDir: f.TempDir(), Version: "test", Groups: clustertest.Groups,
		Listen: "127.0.0.1:1", Peers: map[int32]string{1: "127.0.0.1:1", 2: "127.0.0.1:2"}, Logger: hclog.NewNullLogger()})
	if err := n.Init(); err != nil {
		f.Fatal(err)
	}
	a := clustertest.NewApplier(n)
	a.Refused.BatchIs = apply.BatchMissing
	said := make(announcements)
	c := controller.New(controller.Config{Self: 1, Logger: hclog.NewNullLogger(),
		Broker: func() announce.BrokerReport { return announce.BrokerReport{Up: true} }}, n, a, said, nil)
	ctx, cancel := context.WithCancel(f.Context())
	cancel() // nothing is waited for
	f.Fuzz(func(t *testing.T, method byte, payload []byte) {
		if handlers := c.Handlers(); int(method) < len(handlers) {
			response, err := handlers[method](ctx, transport.Hello{NodeID: 2, Incarnation: "x"}, payload)
			if err != nil && response != nil {
				t.Errorf("an answer and an error: %q, %v", response, err)
			}
		} else if a, err := announce.Parse(payload, 2, clustertest.Groups); err == nil {
			said[2] = a
		}
		for _, h := range c.PeerRefusals() {
			if h.Batch().TP != h.TP || h.Index == 0 {
				t.Errorf("believes a refusal of nothing: %+v", h)
			}
		}
		c.ReconciledSince(1)
		if err := c.CheckRemoval(2); err != nil && err.Error() == "" {
			t.Error("a refusal without a reason")
		}
	})
}
