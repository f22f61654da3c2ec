//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestAdminOneDown makes every call of Kafka's own administration while one of
// three brokers is down, its node alive, and while one node is killed: through
// all nodes, and through the one whose broker is down alone.
func TestAdminOneDown(t *testing.T) {
	c := harness.SharedCluster(t)
	leaders, err := c.Leaders(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	victim := c.Node(leaders[0]) // of the catalog: the controller

	victim.Broker.Stop(t)
	waitShown(c, c.Nodes, c.Others(victim.ID)...)
	adminCalls(c, t, "broker-down", c.Bootstrap())
	adminCalls(c, t, "through-its-node", []string{victim.KafkaAddr()})

	victim.Broker.Restart(t)
	waitShown(c, c.Nodes, c.Nodes...)
	c.WaitHealthy()

	c.KillNode(victim.ID)
	waitShown(c, c.Others(victim.ID), c.Others(victim.ID)...)
	adminCalls(c, t, "node-killed", c.Bootstrap())
}

// TestAdminThroughBrokerDeath: a broker is killed under one client that changes
// settings and topics all the time. It is told no error.
func TestAdminThroughBrokerDeath(t *testing.T) {
	c := harness.SharedCluster(t)
	c.CreateTopic(c.Node(1), "changing", 3)
	stdout, stderr := harness.NewLines(), harness.NewLines()
	loop, err := harness.Kafka(t).StartJava(c.Dir, "testdata/AdminLoop.java", stdout, stderr, strings.Join(c.Bootstrap(), ","), "changing")
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := loop.Kill9(); err != nil {
			t.Error(err)
		}
	}()
	goOn := func(rounds int) {
		t.Helper()
		from := len(stdout.Snapshot())
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		if err := stdout.WaitFor(ctx, func(all []string) bool { return len(all) >= from+rounds }); err != nil {
			t.Fatalf("%d rounds: %v\n%s", len(stdout.Snapshot())-from, err, harness.LastBytes(stderr.Text(), 2000))
		}
	}
	goOn(10)
	leaders, err := c.Leaders(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c.Node(leaders[0]).Broker.Kill9(t)
	goOn(30)
	for i, line := range stdout.Snapshot() {
		if line != "ok" {
			t.Errorf("round %d: %s", i, line)
		}
	}
}

// TestAllBrokersDown: clients still see the nodes when no broker is up.
func TestAllBrokersDown(t *testing.T) {
	c := harness.SharedCluster(t)
	c.Node(1).Broker.Stop(t)
	waitShown(c, c.Nodes, c.Node(2), c.Node(3))
	c.Node(2).Broker.Stop(t)
	waitShown(c, c.Nodes, c.Node(3))
	c.Node(3).Broker.Stop(t)
	waitShown(c, c.Nodes, c.Nodes...)
}

// waitShown waits until each of the nodes names exactly those as brokers, and
// one of them as controller.
func waitShown(c *harness.Cluster, via []*harness.Node, shown ...*harness.Node) {
	c.T.Helper()
	want := map[int32]bool{}
	for _, n := range shown {
		want[int32(n.ID)] = true
	}
	harness.WaitFor(c.T, fmt.Sprintf("brokers %v in Metadata", want), 20*time.Second, func(ctx context.Context) error {
		for _, n := range via {
			got, controller, err := brokersShown(ctx, n.KafkaAddr())
			if err != nil {
				return err
			}
			if fmt.Sprint(got) != fmt.Sprint(want) || !want[controller] {
				return fmt.Errorf("node %d shows %v, controller %d", n.ID, got, controller)
			}
		}
		return nil
	})
}

// adminCalls runs testdata/AdminCalls.java and fails for each call that does.
func adminCalls(c *harness.Cluster, t *testing.T, name string, bootstrap []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	out, err := harness.Kafka(t).Tool(ctx, c.Dir, "testdata/AdminCalls.java", strings.Join(bootstrap, ","), name, "group-"+name)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s:\n%s", name, out)
	made := 0
	for line := range strings.Lines(out) {
		made++
		if !strings.HasPrefix(line, "ok ") {
			t.Errorf("%s: %s", name, strings.TrimSpace(line))
		}
	}
	if made < 25 {
		t.Errorf("%s: only %d calls were made", name, made)
	}
}

// brokersShown asks a node for its brokers and its controller, and that
// DescribeCluster says the same.
func brokersShown(ctx context.Context, addr string) (map[int32]bool, int32, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(8)
	req.Topics = []kmsg.MetadataRequestTopic{}
	md, err := harness.RawCall[*kmsg.MetadataResponse](ctx, addr, req)
	if err != nil {
		return nil, 0, err
	}
	describe := kmsg.NewPtrDescribeClusterRequest()
	dc, err := harness.RawCall[*kmsg.DescribeClusterResponse](ctx, addr, describe)
	if err != nil {
		return nil, 0, err
	}
	shown, described := map[int32]bool{}, map[int32]bool{}
	for _, b := range md.Brokers {
		shown[b.NodeID] = true
	}
	for _, b := range dc.Brokers {
		described[b.NodeID] = true
	}
	if !maps.Equal(shown, described) || md.ControllerID != dc.ControllerID {
		return nil, 0, fmt.Errorf("metadata shows %v, controller %d; DescribeCluster %v, controller %d", shown, md.ControllerID, described, dc.ControllerID)
	}
	return shown, md.ControllerID, nil
}
