//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// diverging is a cluster in which node 2 applies a record that is never committed.
type diverging struct {
	*harness.Cluster
	links *unprovenCommits
	wrong *harness.Node
	acked []string // by the majority, in order
}

const (
	divergingTopic = "diverging"
	// The first topic has its partition 1 in Raft group 1, which node 2 leads.
	divergingGroup, divergingPartition = 1, 1
)

func newDiverging(t *testing.T, program *harness.Program, settings ...string) *diverging {
	d := &diverging{links: &unprovenCommits{t: t, victim: 2, group: divergingGroup, addresses: make(map[[2]int]string)}}
	d.Cluster = harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Groups: 3, Program: program,
		MayDiverge: true, PeerAddr: d.links.address,
		Prepare: func(_ *testing.T, n *harness.Node) { n.Env = []string{"LOCKSTEP_TEST_MUTANT=commit-unproven"} },
		Settings: func(*harness.Node) []string {
			return append(settings, "raft.heartbeat_timeout=2s", "raft.election_timeout=2s", "raft.leader_lease_timeout=2s")
		}})
	d.wrong = d.Node(2)
	d.CreateTopic(d.Node(1), divergingTopic, 3)
	d.write("before", d.wrong)
	d.awaitOnBroker("before", d.Nodes...)
	return d
}

// write has one of the nodes acknowledge a record.
func (d *diverging) write(value string, at ...*harness.Node) {
	d.T.Helper()
	batch := harness.Batch{ProducerID: 1 << 41, Sequence: int32(len(d.acked)), Values: []string{value}}
	harness.WaitFor(d.T, "an acknowledgement", time.Minute, func(ctx context.Context) (all error) {
		for _, n := range at {
			_, code, err := harness.RawProduce(ctx, n.KafkaAddr(), divergingTopic, divergingPartition, batch)
			if err == nil && code == 0 {
				return nil
			}
			all = errors.Join(all, fmt.Errorf("node %d: code %d: %w", n.ID, code, err))
		}
		return all
	})
	d.acked = append(d.acked, value)
}

func valuesOn(ctx context.Context, n *harness.Node) (values []string, err error) {
	dump, err := harness.ReadBroker(ctx, n.Broker.Addr(), divergingTopic, 3)
	for _, r := range dump[divergingPartition] {
		values = append(values, r.Value)
	}
	return values, err
}

func (d *diverging) awaitOnBroker(value string, nodes ...*harness.Node) {
	d.T.Helper()
	for _, n := range nodes {
		harness.WaitFor(d.T, fmt.Sprintf("a record on the broker of node %d", n.ID), time.Minute, func(ctx context.Context) error {
			if values, err := valuesOn(ctx, n); !slices.Contains(values, value) {
				return fmt.Errorf("it has %d other records: %w", len(values), err)
			}
			return nil
		})
	}
}

// diverge returns when node 2 has applied the record "lone", and is connected again.
func (d *diverging) diverge() {
	d.links.set(linksCut)
	lone := harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{"lone"}}
	_, _, _, _ = harness.RawProduceBytes(d.T.Context(), d.wrong.KafkaAddr(), divergingTopic, divergingPartition, lone.Encode(), time.Second) // it times out
	d.write("after", d.Others(2)...)

	d.links.set(linksDropEntries)
	d.awaitOnBroker("lone", d.wrong)
	d.links.set(linksPass)
}

// awaitProblem waits until a node's status is not healthy, for a reason with these words.
func (d *diverging) awaitProblem(at *harness.Node, words string) {
	d.T.Helper()
	harness.WaitFor(d.T, words, time.Minute, func(ctx context.Context) error {
		s, err := at.Status(ctx)
		if err == nil && (s.Healthy || !strings.Contains(strings.Join(s.Problems(), "\n"), words)) {
			err = fmt.Errorf("healthy: %t, problems: %q", s.Healthy, s.Problems())
		}
		return err
	})
	status, _ := at.CLI(d.T.Context(), "status")
	d.T.Log(status)
}

func (d *diverging) awaitSuspension() {
	d.T.Helper()
	began := time.Now()
	harness.WaitFor(d.T, "the suspension", 10*time.Second, func(context.Context) error {
		if len(d.wrong.LogLines("this node suspends the Raft group")) == 0 {
			return errors.New("node 2 has not logged it")
		}
		return nil
	})
	d.T.Logf("node 2 suspended the Raft group after %s", time.Since(began).Round(10*time.Millisecond))
}

// awaitRepair waits until every broker has just the acknowledged records, and node 2 has saved the other one.
func (d *diverging) awaitRepair() {
	d.T.Helper()
	d.write("last", d.Nodes...)
	harness.WaitFor(d.T, "equal brokers", 2*time.Minute, func(ctx context.Context) error {
		for _, n := range d.Nodes {
			if values, err := valuesOn(ctx, n); !slices.Equal(values, d.acked) {
				return fmt.Errorf("node %d has %d records, want %d: %w", n.ID, len(values), len(d.acked), err)
			}
		}
		return nil
	})
	if lines := slices.Concat(d.Node(1).LogLines("suspends the Raft group"), d.Node(3).LogLines("suspends the Raft group")); len(lines) > 0 {
		d.T.Errorf("a node of the majority was suspended: %s", lines[0])
	}

	d.CreateTopic(d.Node(1), "rescued", 3)
	harness.WaitFor(d.T, "the saved records", time.Minute, func(ctx context.Context) error {
		_, err := d.wrong.CLI(ctx, "saved", "produce", divergingTopic, "--to", "rescued")
		return err
	})
	harness.WaitFor(d.T, "the lone record", time.Minute, func(ctx context.Context) error {
		rescued, err := harness.ReadBroker(ctx, d.wrong.Broker.Addr(), "rescued", 3)
		if got := rescued[divergingPartition]; len(got) == 0 || got[0].Value != "lone" {
			return fmt.Errorf("%d other records were saved: %w", len(got), err)
		}
		return nil
	})
	d.WaitHealthy()
	d.Verify()
}

// upgrade stops all nodes, and starts some of them with this build.
func (d *diverging) upgrade(started ...*harness.Node) {
	for _, n := range d.Nodes {
		n.StopProxy(d.T)
		n.Bin = harness.LockstepBinary(d.T)
	}
	for _, n := range started {
		n.StartProxy(d.T)
	}
}

// TestUnprovenCommitIsFoundAndRepaired runs a build whose followers commit entries that a request does not prove. The node is
// killed before its replica is rebuilt, and must remember why.
func TestUnprovenCommitIsFoundAndRepaired(t *testing.T) {
	d := newDiverging(t, &harness.Sabotaged)
	const found = `lockstep_state_divergences_total{group="1"}`
	if got := harness.Metric(t, d.wrong, found); got != 0 {
		t.Errorf("%s is %v at first", found, got)
	}

	d.diverge()
	d.awaitSuspension()
	d.links.set(linksCut)
	if got := harness.Metric(t, d.wrong, found); got != 1 {
		t.Errorf("%s is %v", found, got)
	}

	d.KillNode(2)
	d.RestartNode(2)
	d.awaitProblem(d.wrong, "it serves nothing of Raft group 1")
	d.links.set(linksPass)
	d.awaitRepair()
}

// divergedInASnapshot lets 1.2.0 diverge, and take a snapshot of the wrong state.
func divergedInASnapshot(t *testing.T) *diverging {
	d := newDiverging(t, harness.OlderBinary(t, harness.SeventhRelease), "raft.snapshot_bytes=1MiB")
	d.diverge()
	d.awaitOnBroker("after", d.wrong)
	for i := range 3 {
		d.write(fmt.Sprint(i, strings.Repeat("x", 600<<10)), d.Nodes...)
	}
	d.awaitOnBroker(d.acked[len(d.acked)-1], d.Nodes...)
	d.WaitHealthy() // 1.2.0 does not notice
	return d
}

func TestOperatorChoosesBetweenDivergedNodes(t *testing.T) {
	d := divergedInASnapshot(t)
	d.upgrade(d.Node(1), d.wrong)
	d.awaitProblem(d.Node(1), "its state of Raft group 1 differs from that of node 1")
	if got := harness.Metric(t, d.wrong, `lockstep_state_diverged{group="1"}`); got != 1 || len(d.LogLines("suspends the Raft group")) > 0 {
		t.Errorf("without a majority, the metric is %v, and the nodes log %q", got, d.LogLines("suspends the Raft group"))
	}

	d.wrong.Must(t, "rebuild", "--group", "1", "--from", "1")
	d.Node(3).StartProxy(t)
	d.awaitRepair()
}

func TestDivergenceOfTheSeventhReleaseIsRepaired(t *testing.T) {
	d := divergedInASnapshot(t)
	d.upgrade(d.Nodes...)
	waitLevel(d.Node(1), t, newestLevel)
	d.awaitSuspension()
	d.awaitRepair()
}

// TestRecentDivergenceOfTheSeventhReleaseIsReported has no snapshot of the wrong state. The restart then repairs the state, and
// leaves a broker with more records than the Raft log.
func TestRecentDivergenceOfTheSeventhReleaseIsReported(t *testing.T) {
	d := newDiverging(t, harness.OlderBinary(t, harness.SeventhRelease))
	d.diverge()
	d.awaitOnBroker("after", d.wrong)
	d.WaitHealthy() // 1.2.0 does not notice

	d.upgrade(d.Nodes...)
	d.awaitProblem(d.Node(1), "the node has applied records that were never committed")
}
