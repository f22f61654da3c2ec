//go:build e2e

package harness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// Cluster is three nodes: three Kafka clusters of one broker each, whose node
// ids, ports, cluster ids and topic ids have nothing in common, and three
// proxies that make them one.
type Cluster struct {
	T     *testing.T
	Dir   string
	Nodes []*Node
	Spare []*Node // made, and not in the cluster yet
}

// HealthyWithin bounds every wait for health. A broker that was killed needs
// about 4 s to serve again on an idle machine.
const HealthyWithin = 180 * time.Second

// ClusterOpts is what a test wants to be otherwise. The zero value is the usual.
type ClusterOpts struct {
	Dir        string                      // in place of a run directory of its own
	Via        func(*Broker) string        // where a proxy looks for its broker
	Settings   func(*Node) []string        // key=value for --set
	Prepare    func(t *testing.T, b *Node) // before anything is started
	Seed       func(c *Cluster)            // once the brokers run, before any proxy does
	Embedded   bool                        // brokers that are fakes, and start in a moment
	Weak       string                      // what those do worse than Kafka
	Other      string                      // the command of another broker, see otherCommand; E2E_BROKER_AT is where it listens
	Groups     int                         // of Raft, in place of E2E_GROUPS
	Program    *Program                    // in place of the binary under test
	Begin      int                         // nodes that the cluster begins with, in place of three
	Spare      int                         // nodes that may come later
	Witness    bool                        // node 3 has no broker
	Segments   bool                        // new replicas are written as segment files, see AllowSegments
	PeerAddr   func(from, to *Node) string // where one node looks for another
	NoWait     bool                        // return before the cluster is healthy, for example while it copies
	MayDiverge bool                        // the test does not fail if a node reports a divergence
	shared     bool                        // it outlives the test, see SharedCluster
}

// NewCluster starts everything and returns when status calls it healthy.
func NewCluster(t *testing.T) *Cluster {
	t.Helper()
	return NewClusterWith(t, ClusterOpts{})
}

// kill ends every process of the cluster.
func (c *Cluster) kill() error {
	var errs error
	for _, n := range slices.Concat(c.Nodes, c.Spare) {
		for _, p := range n.Processes() {
			errs = errors.Join(errs, p.Kill9())
		}
	}
	return errs
}

// Node returns the node with a Lockstep id.
func (c *Cluster) Node(id int) *Node {
	all := slices.Concat(c.Nodes, c.Spare)
	return all[slices.IndexFunc(all, func(n *Node) bool { return n.ID == id })]
}

// Others returns all nodes but one.
func (c *Cluster) Others(id int) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n.ID == id })
}

// Bootstrap lists the proxies' addresses.
func (c *Cluster) Bootstrap() []string {
	var out []string
	for _, n := range c.Serving() {
		out = append(out, n.KafkaAddr())
	}
	return out
}

// KillNode is kill -9 of the proxy and its broker together.
func (c *Cluster) KillNode(id int) {
	c.T.Helper()
	var errs error
	both := c.Node(id).Processes()
	for _, p := range both { // before either is waited for
		errs = errors.Join(errs, p.Signal(9))
	}
	for _, p := range both {
		errs = errors.Join(errs, p.Kill9())
	}
	if errs != nil {
		c.T.Fatal(errs)
	}
}

// RestartNode starts broker and proxy again at the same time, on their disks,
// and waits for neither.
func (c *Cluster) RestartNode(id int) {
	c.T.Helper()
	n := c.Node(id)
	if !n.Witness {
		if err := n.Broker.Spawn(); err != nil {
			c.T.Fatal(err)
		}
	}
	n.StartProxy(c.T)
}

// CreateTopic creates a topic through one proxy and returns when every proxy
// that runs announces a leader for each partition.
func (c *Cluster) CreateTopic(via *Node, topic string, partitions int32) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 30*time.Second)
	defer cancel()
	if err := CreateTopic(ctx, via.KafkaAddr(), topic, partitions, 3); err != nil {
		c.T.Fatal(err)
	}
	c.WaitLed(topic, partitions)
}

// WaitLed returns when every running proxy announces a leader for every
// partition, and the leaders serve them.
func (c *Cluster) WaitLed(topic string, partitions int32) {
	c.T.Helper()
	WaitFor(c.T, "leaders of "+topic, 30*time.Second, func(ctx context.Context) error {
		for _, n := range c.Serving() {
			if !n.Running() {
				continue
			}
			leaders, err := PartitionLeaders(ctx, n, topic, partitions)
			if err != nil {
				return err
			}
			if err := n.serves(ctx, topic, LedBy(leaders, n.ID)); err != nil {
				return err
			}
		}
		return nil
	})
}

// PartitionLeaders returns each partition's leader as one proxy announces it to
// clients, or an error when one has none.
func PartitionLeaders(ctx context.Context, via *Node, topic string, partitions int32) (map[int32]int, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	md, err := Metadata(ctx, via.KafkaAddr(), topic)
	if err != nil {
		return nil, err
	}
	m := map[int32]int{}
	for _, p := range md.Topics[0].Partitions {
		if p.ErrorCode == 0 && p.Leader > 0 {
			m[p.Partition] = int(p.Leader)
		}
	}
	if len(m) != int(partitions) {
		return nil, fmt.Errorf("node %d announces leaders for %d of %d partitions of %s", via.ID, len(m), partitions, topic)
	}
	return m, nil
}

// LedBy returns the partitions of a topic that node id leads.
func LedBy(leaders map[int32]int, id int) []int32 {
	var out []int32
	for p := range int32(len(leaders)) {
		if leaders[p] == id {
			out = append(out, p)
		}
	}
	return out
}

// Leaders returns the leaders on which every running node agrees.
func (c *Cluster) Leaders(ctx context.Context) (map[int]int, error) {
	var agreed map[int]int
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		s, err := n.Status(ctx)
		if err != nil {
			return nil, err
		}
		if l := s.Leaders(); agreed == nil {
			agreed = l
		} else if !maps.Equal(agreed, l) {
			return nil, fmt.Errorf("node %d says the leaders are %v, another node says %v", n.ID, l, agreed)
		}
	}
	return agreed, nil
}

// ReadBrokers reads a topic from each given node's broker directly, going
// around Lockstep, and requires gapless offsets and the same records on each.
func (c *Cluster) ReadBrokers(nodes []*Node, topic string, partitions int32) map[int]Dump {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 3*time.Minute)
	defer cancel()
	dumps := map[int]Dump{}
	for _, n := range nodes {
		d, err := ReadBroker(ctx, n.Broker.Addr(), topic, partitions)
		if err != nil {
			c.T.Fatalf("node %d: %v", n.ID, err)
		}
		if err := d.Gapless(); err != nil {
			c.T.Errorf("broker of node %d: %v", n.ID, err)
		}
		dumps[n.ID] = d
		if err := SameDump(dumps[nodes[0].ID], d, partitions); err != nil {
			c.T.Errorf("brokers of node %d and %d differ in %s: %v", nodes[0].ID, n.ID, topic, err)
		}
	}
	return dumps
}

// WaitBrokersHold returns when the given nodes' brokers have the end offsets
// wanted, asked directly.
func (c *Cluster) WaitBrokersHold(nodes []*Node, topic string, ends map[int32]int64) {
	c.T.Helper()
	WaitFor(c.T, "the records on each broker", 30*time.Second, func(ctx context.Context) error {
		for _, n := range nodes {
			for p, want := range ends {
				got, err := EndOffset(ctx, n.Broker.Addr(), topic, p)
				if err != nil {
					return err
				}
				if got < want {
					return fmt.Errorf("broker of node %d ends at %d/%d, want %d", n.ID, p, got, want)
				}
			}
		}
		return nil
	})
}

// LogLines returns the lines of all nodes' logs that hold s, node by node.
func (c *Cluster) LogLines(s string) []string {
	var out []string
	for _, n := range c.Nodes {
		out = append(out, n.LogLines(s)...)
	}
	return out
}

// LogLines returns the lines of the node's log that hold s, of this test. A log that
// cannot be read has none.
func (n *Node) LogLines(s string) []string {
	b, _ := os.ReadFile(n.LogFile())
	var out []string
	for line := range strings.Lines(string(b[min(n.loggedBefore, len(b)):])) {
		if strings.Contains(line, s) {
			out = append(out, strings.TrimSpace(line))
		}
	}
	return out
}

// Ready returns an error unless /livez and /readyz both return 200.
func (n *Node) Ready(ctx context.Context) error {
	for _, path := range []string{"/livez", "/readyz"} {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.AdminURL()+path, nil)
		if err != nil {
			return err
		}
		resp, err := n.AdminClient().Do(req)
		if err != nil {
			return err
		}
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("node %d: %s answers %s", n.ID, path, resp.Status)
		}
	}
	return nil
}
