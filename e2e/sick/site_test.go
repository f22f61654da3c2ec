//go:build e2e

package sick

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

type siteOpts struct {
	kafka    bool // in place of embedded brokers
	witness  bool
	firewall bool
}

// site is a cluster with the means to make it sick.
type site struct {
	*harness.Cluster
	machines harness.Machines
	names    *nameServer
	disks    map[int]*disk
	load     *load
	killed   *harness.Process
	victims  map[int]int // how often each node was one
}

// kafkaHeap is what Kafka's start script sets.
var kafkaHeap = []string{"-Xms1g", "-Xmx1g", "-XX:-UseSerialGC", "-XX:+UseG1GC"}

// newSite starts nodes that know each other by name, and speak TLS. No timeout is set.
func newSite(t *testing.T, machines harness.Machines, o siteOpts) *site {
	s := &site{machines: machines, names: serveNames(t, machines), disks: map[int]*disk{}, victims: map[int]int{}}
	if o.firewall {
		raiseFirewall(t, machines)
	}

	ca := testcert.NewCA(t, "sick")
	s.Cluster = harness.NewClusterWith(t, harness.ClusterOpts{Embedded: !o.kafka, Witness: o.witness,
		Prepare: func(t *testing.T, n *harness.Node) {
			n.Settings = append(harness.RaftTLS(n.CertificateOf(t, ca), ca.CertFile), "admin.insecure=true")
			s.disks[n.ID], n.Through = newDisk(t)
			if !o.witness { // the harness has no machine for a witness
				n.Broker.Machine, n.Broker.Tuning = machines[n.ID], kafkaHeap
			}
			if n.ID == 1 { // all of its heap is resident, as after some days; for three that would take long
				n.Broker.Tuning = append(slices.Clone(kafkaHeap), "-XX:+AlwaysPreTouch")
			}
		}})
	s.awaitSpread()
	return s
}

// goodSite is a cluster on the loopback interface and the real disk.
func goodSite(t *testing.T) *site {
	s := &site{victims: map[int]int{}}
	// An embedded broker does not name its directory. Unflushed, a flood would fill the Raft logs within minutes.
	flushing := func(n *harness.Node) []string { return n.Flushing() }
	s.Cluster = harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Settings: flushing})
	s.awaitSpread()
	return s
}

// awaitSpread returns when every node with a broker leads.
func (s *site) awaitSpread() {
	harness.WaitFor(s.T, "a leader on each node", 2*time.Minute, func(ctx context.Context) error {
		leaders, err := s.Leaders(ctx)
		if err != nil {
			return err
		}
		for _, n := range s.Serving() {
			if !slices.Contains(slices.Collect(maps.Values(leaders)), n.ID) {
				return fmt.Errorf("the leaders are %v", leaders)
			}
		}
		return nil
	})
}

// status is what the first node says that responds, other than the given ones.
func (s *site) status(except ...*harness.Node) (status *harness.Status) {
	harness.WaitFor(s.T, "status", time.Minute, func(ctx context.Context) (err error) {
		for _, n := range s.Nodes {
			if slices.Contains(except, n) {
				continue
			}
			if status, err = n.Status(ctx); err == nil {
				break
			}
		}
		return err
	})
	return status
}

// findings are the problems and warnings that the running nodes report.
func (s *site) findings() (all []string) {
	for _, n := range s.Nodes {
		if status, err := n.Status(s.T.Context()); err == nil {
			all = slices.Concat(all, status.Problems(), status.Warnings())
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// leads reports whether its peers take a node for the leader of any Raft group.
func (s *site) leads(n *harness.Node) bool {
	return slices.Contains(slices.Collect(maps.Values(s.status(n).Leaders())), n.ID)
}

// victim returns the leader that has suffered least, and of those the one of the lowest Raft group.
func (s *site) victim() *harness.Node {
	var leaders []int
	harness.WaitFor(s.T, "a leader of each Raft group", time.Minute, func(context.Context) error {
		leaders = nil
		for _, g := range s.status().Groups {
			if g.Leader <= 0 || s.Node(g.Leader).Witness {
				return fmt.Errorf("Raft group %d has none", g.Group)
			}
			leaders = append(leaders, g.Leader)
		}
		return nil
	})

	id := slices.MinFunc(leaders, func(a, b int) int { return s.victims[a] - s.victims[b] })
	s.victims[id]++
	s.T.Logf("the leaders are %v, and the victim is node %d", leaders, id)
	return s.Node(id)
}

// sicken sets the disks of some nodes. The returned function ends that, and fails if no sync was held.
func (s *site) sicken(each time.Duration, stalled time.Time, nodes ...*harness.Node) (end func()) {
	for _, n := range nodes {
		s.disks[n.ID].set(each, stalled)
	}

	return func() {
		for _, n := range nodes {
			if s.disks[n.ID].set(0, time.Time{}) == 0 {
				s.T.Errorf("no sync of node %d was held", n.ID)
			}
		}
	}
}

func (s *site) slow(each time.Duration, nodes ...*harness.Node) (end func()) {
	return s.sicken(each, time.Time{}, nodes...)
}

// stall returns when the stall is over.
func (s *site) stall(span time.Duration, nodes ...*harness.Node) {
	defer s.sicken(0, time.Now().Add(span), nodes...)()
	harness.Pause(s.T.Context(), span)
}

// heal starts the nodes that do not run, and waits for health.
func (s *site) heal() {
	if s.names != nil {
		s.names.dead.Store(false)
	}
	for _, n := range s.Nodes {
		if !n.Running() {
			n.StartProxy(s.T)
		}
	}
	s.WaitHealthy()
}

// checkRecords ends the load, and fails if a broker lacks an acknowledged record or has one twice.
func (s *site) checkRecords() {
	s.heal()
	s.load.stop()

	h := s.load.history
	s.WaitBrokersHold(s.Serving(), h.Topic, h.Ends())
	h.Check(s.ReadBrokers(s.Serving(), h.Topic, partitions), partitions).Report(s.T)
}
