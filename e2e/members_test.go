//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// memberStep bounds one change of the membership, a kill included.
const memberStep = 3 * time.Minute

// TestMembers grows a cluster from one node to three, or to MEMBERS_MOST, and
// shrinks it to three again, under load and with a kill -9 of a node, broker and
// proxy, during each step. Then the first node comes back with empty disks. All
// the time records are produced and read; in the end none is lost or repeated,
// and every broker that is left has the same.
func TestMembers(t *testing.T) {
	most := harness.EnvInt(t, "MEMBERS_MOST", 3)
	const topic, partitions = "members", 6
	c := harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1, Spare: most - 1})
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(most+4)*memberStep)
	defer cancel()
	if err := harness.CreateTopic(ctx, c.Node(1).KafkaAddr(), topic, partitions, 1); err != nil {
		t.Fatal(err)
	}
	c.WaitLed(topic, partitions)
	bootstrap := c.Bootstrap()
	for _, n := range c.Spare {
		bootstrap = append(bootstrap, n.KafkaAddr())
	}
	w := harness.StartWorkload(t, bootstrap, topic, partitions, 50*time.Millisecond, "p1")
	m := &membership{c: c, w: w, ctx: ctx, partitions: partitions}
	for id := 2; id <= most; id++ {
		m.grow(id)
	}
	for id := most; id > 3; id-- {
		m.shrink(id)
	}
	m.replace(1)
	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.StopProducing(flush); err != nil {
		t.Fatalf("wait for the last answers: %v", err)
	}
	if err := w.WaitConsumed(flush); err != nil {
		t.Errorf("consumer did not reach the last acknowledged record: %v", err)
	}
	c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
	dumps := c.ReadBrokers(c.Nodes, topic, partitions)
	w.H.Check(dumps, partitions).Report(t)
	c.Verify()
}

// membership is a run of TestMembers.
type membership struct {
	c          *harness.Cluster
	w          *harness.Workload
	ctx        context.Context
	partitions int32
}

// flows returns when records are acknowledged in every partition again.
func (m *membership) flows(what string) {
	m.c.T.Helper()
	ctx, cancel := context.WithTimeout(m.ctx, memberStep)
	defer cancel()
	if err := m.w.H.WaitAcks(ctx, m.partitions, time.Now(), 10); err != nil {
		m.c.T.Fatalf("%s: %v", what, err)
	}
}

func (m *membership) order(via *harness.Node, args ...string) {
	m.c.T.Helper()
	harness.WaitFor(m.c.T, fmt.Sprint("the order ", args), memberStep, func(ctx context.Context) error {
		_, err := via.CLI(ctx, append([]string{"members"}, args...)...)
		return err
	})
}

// bounce kills a node, broker and proxy, and starts it again.
func (m *membership) bounce(n *harness.Node) {
	m.c.T.Helper()
	m.c.TakeAway(n)
	m.c.RestartNode(n.ID)
}

func (m *membership) prepare(n *harness.Node, join bool) {
	t := m.c.T
	t.Helper()
	if join {
		n.Settings = append(n.Settings, "raft.join=true")
	}
	if n.Witness {
		return
	}
	ctx, cancel := context.WithTimeout(m.ctx, harness.BrokerReady)
	defer cancel()
	if err := n.Broker.Format(ctx); err != nil {
		t.Fatal(err)
	}
	if err := n.Broker.Start(ctx); err != nil {
		t.Fatal(err)
	}
	n.Upstream = n.Broker.Addr()
}

// grow lets a node in, and kills the oldest one that is there meanwhile.
func (m *membership) grow(id int) {
	c, t := m.c, m.c.T
	t.Helper()
	begin := time.Now()
	n, old := c.Node(id), c.Nodes[0]
	m.prepare(n, true)
	if err := n.WriteConfig(append(slices.Clone(c.Nodes), n), m.clusterID(old), harness.EnvInt(t, "E2E_GROUPS", 3), harness.EnvOr("E2E_LOG_STORE", "wal")); err != nil {
		t.Fatal(err)
	}
	add := []string{"add", strconv.Itoa(id), "--address", n.RaftAddr()}
	if n.Witness {
		add = append(add, "--witness")
	}
	m.order(old, add...)
	n.StartProxy(t)
	m.bounce(old)
	m.is(old, id, "member")
	c.Nodes, c.Spare = append(c.Nodes, n), slices.DeleteFunc(slices.Clone(c.Spare), func(s *harness.Node) bool { return s == n })
	c.WaitHealthyWithin(memberStep)
	m.flows(fmt.Sprintf("after node %d came", id))
	t.Logf("node %d came: a member after %s, with a kill of node %d meanwhile", id, time.Since(begin).Round(100*time.Millisecond), old.ID)
}

// shrink takes a node out, and kills another one meanwhile.
func (m *membership) shrink(id int) {
	c, t := m.c, m.c.T
	t.Helper()
	begin := time.Now()
	n, old := c.Node(id), c.Nodes[1]
	m.order(c.Nodes[0], "remove", strconv.Itoa(id))
	m.bounce(old)
	m.is(c.Nodes[0], id, "gone")
	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(s *harness.Node) bool { return s == n })
	harness.WaitFor(t, "the removed node to be told", time.Minute, func(ctx context.Context) error {
		if err := n.Ready(ctx); err == nil {
			return fmt.Errorf("node %d calls itself ready", id)
		}
		s, err := n.Status(ctx)
		if err != nil {
			return err
		}
		for _, o := range s.Nodes {
			if o.ID == id && o.Problem != "" {
				return nil
			}
		}
		return fmt.Errorf("node %d does not know: %v", id, s.Problems())
	})
	n.StopProxy(t)
	c.WaitHealthyWithin(memberStep)
	m.flows(fmt.Sprintf("after node %d went", id))
	t.Logf("node %d went: gone after %s, with a kill of node %d meanwhile", id, time.Since(begin).Round(100*time.Millisecond), old.ID)
}

// replace kills a node, empties both its disks, and lets it in again; the one
// after it is killed meanwhile.
func (m *membership) replace(id int) {
	c, t := m.c, m.c.T
	t.Helper()
	begin := time.Now()
	n, old := c.Node(id), c.Nodes[1]
	c.KillNode(id)
	for _, dir := range []string{n.DataDir(), n.Broker.DataDir()} {
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
	m.prepare(n, true)
	// It began alone, and knows only itself from its configuration.
	if err := n.WriteConfig(c.Nodes, m.clusterID(old), harness.EnvInt(t, "E2E_GROUPS", 3), harness.EnvOr("E2E_LOG_STORE", "wal")); err != nil {
		t.Fatal(err)
	}
	n.StartProxy(t) // not let in before the admin request
	m.order(old, "replace", strconv.Itoa(id))
	m.bounce(old)
	m.is(c.Nodes[2], id, "member")
	c.WaitHealthyWithin(memberStep)
	m.flows(fmt.Sprintf("after node %d was replaced", id))
	t.Logf("node %d was replaced with empty disks: a member after %s, with a kill of node %d meanwhile", id, time.Since(begin).Round(100*time.Millisecond), old.ID)
}

func (m *membership) clusterID(via *harness.Node) string {
	m.c.T.Helper()
	s, err := via.Status(m.ctx)
	if err != nil {
		m.c.T.Fatal(err)
	}
	return s.ClusterID
}

// is returns when a node says of another that it is in that state, and, of a
// member, that it votes in every group.
func (m *membership) is(via *harness.Node, id int, state string) {
	m.c.T.Helper()
	m.isWith(via, id, state, func(votes []int) bool {
		return state != "member" || len(votes) == harness.EnvInt(m.c.T, "E2E_GROUPS", 3)
	})
}

// isWith is is, with what is wanted of the groups that it votes in.
func (m *membership) isWith(via *harness.Node, id int, state string, wanted func(votes []int) bool) {
	m.c.T.Helper()
	harness.WaitFor(m.c.T, fmt.Sprintf("node %d to be %s", id, state), memberStep, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		out, err := via.CLI(ctx, "members", "list", "-o", "json")
		if err != nil {
			return err
		}
		var list []struct {
			ID    int    `json:"id"`
			State string `json:"state"`
			Votes []int  `json:"votes"`
		}
		if err := json.Unmarshal([]byte(out), &list); err != nil {
			return err
		}
		for _, o := range list {
			if o.ID == id && o.State == state && wanted(o.Votes) {
				return nil
			}
		}
		return fmt.Errorf("%s", out)
	})
}
