package server

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// cutOff makes the View that of a node which hears no majority.
func (f *fixture) cutOff() {
	f.cluster.update(func(v *proxy.View) {
		v.Contact, v.CatalogReady, v.Coordinator, v.Controller = proxy.CutOff, false, -1, 2
		for i := range v.Nodes {
			v.Nodes[i].Alive, v.Nodes[i].Bypassed = true, v.Nodes[i].ID == v.Self
		}
	})
}

// Clients must still know a node without a majority when it is recovered. franz-go finds it again among its seeds.
func TestCutOffNodeHidesOnlyFromFranzGo(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.cutOff()
	listsItself := func(software string) bool {
		md := do[*kmsg.MetadataResponse](f.dialAs(3, software), 12, metadataOf(false))
		return slices.ContainsFunc(md.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == f.cluster.View().Self })
	}

	for software, want := range map[string]bool{"librdkafka": true, "apache-kafka-java": true, "aiokafka": true, "kgo": false} {
		if got := listsItself(software); got != want {
			t.Errorf("the node lists itself for %s: %t, want %t", software, got, want)
		}
	}
	f.cluster.update(func(v *proxy.View) { v.Nodes[0].Bypassed = false })
	if !listsItself("kgo") {
		t.Error("the node hides from franz-go although the others have stopped")
	}
}

// A client asks the node that it is connected to again and again. One that is out of touch
// says what it knows, and closes the connection.
func TestCutOffNodeSendsClientsAway(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 1, nil)
	f.cluster.setLeader("orders", 0, 2)
	f.cutOff()

	c := f.dial()
	md := do[*kmsg.MetadataResponse](c, 12, metadataOf(true, "orders", "new"))
	if len(md.Brokers) != 3 || md.ControllerID != 2 || md.Topics[0].Partitions[0].Leader != 2 || md.Topics[1].ErrorCode != kerr.LeaderNotAvailable.Code {
		t.Errorf("Metadata: %+v", md)
	}
	c.closed()

	c = f.dial()
	if resp := do[*kmsg.DescribeClusterResponse](c, 1, kmsg.NewPtrDescribeClusterRequest()); len(resp.Brokers) != 3 || resp.ControllerID != 2 {
		t.Errorf("DescribeCluster: %+v", resp)
	}
	c.closed()

	c = f.dial()
	if resp := do[*kmsg.DescribeTopicPartitionsResponse](c, 0, kmsg.NewPtrDescribeTopicPartitionsRequest()); resp.Topics[0].Partitions[0].LeaderID != 2 {
		t.Errorf("DescribeTopicPartitions: %+v", resp)
	}
	c.closed()

	c = f.dial()
	c.send(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"})
	c.closed() // the majority has a coordinator
}

// A node that hears of the coordinator through another names it.
func TestCoordinatorOutOfReachIsNamed(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.cluster.update(func(v *proxy.View) {
		v.Contact, v.CatalogReady, v.Coordinator, v.Nodes[1].Alive = proxy.CatalogOutOfReach, false, 2, true
	})
	if resp := do[*kmsg.FindCoordinatorResponse](f.dial(), 3, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}); resp.ErrorCode != 0 || resp.NodeID != 2 {
		t.Errorf("%+v", resp)
	}
}

// A batch without an outcome does not hold its producer on a node that is cut off.
func TestCutOffNodeReleasesProducers(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.Limits.CutOffWait = 20 * time.Millisecond })
	f.createTopic("orders", 1, nil)
	held := make(chan func(), 1)
	f.producer.setHold(func(_ appendCall, complete func()) { held <- complete })
	idle, c, req := f.dial(), f.dial(), produceTo("orders", 0, batchOf("x"))
	req.TimeoutMillis = int32(2 * patience.Milliseconds())
	c.send(req)
	defer (<-held)()
	f.cutOff()
	c.closed()
	idle.alive()
}
