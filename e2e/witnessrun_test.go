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

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/links"
)

const (
	// witnessParts is one partition for each Raft group.
	witnessParts = 3
	// bulkTopic gets the bytes that push the Raft logs on. Only lockstep verify reads it.
	bulkTopic  = "bulk"
	bulkBatch  = 128 << 10
	witnessFor = 2 * time.Minute // bounds each wait
)

// onBothBrokers runs a test on embedded brokers, which needs Go alone, and on Kafka.
func onBothBrokers(t *testing.T, test func(t *testing.T, opts harness.ClusterOpts)) {
	t.Run("embedded", func(t *testing.T) { test(t, harness.ClusterOpts{Witness: true, Embedded: true}) })
	t.Run("kafka", func(t *testing.T) { test(t, harness.ClusterOpts{Witness: true}) })
}

// witnessRun is two nodes with a broker, a and b, and the witness w. It goes through one case after
// the other, each with a topic of its own. Its methods are called from the test goroutine only.
type witnessRun struct {
	t       *testing.T
	c       *harness.Cluster
	net     *links.Network
	a, b, w *harness.Node
	h       *harness.History // of this case
	writers int
}

func newWitnessRun(t *testing.T, opts harness.ClusterOpts) *witnessRun {
	t.Helper()
	r := &witnessRun{t: t, net: links.NewNetwork(t)}
	opts.Groups, opts.PeerAddr = witnessParts, r.net.Addr
	r.c = harness.NewClusterWith(t, opts)
	r.a, r.b, r.w = r.c.Node(1), r.c.Node(2), r.c.Node(3)
	r.c.CreateTopic(r.a, bulkTopic, witnessParts)
	return r
}

// begin gives a case its topic, with some records on both brokers.
func (r *witnessRun) begin(t *testing.T, topic string) {
	t.Helper()
	r.t, r.c.T, r.h = t, t, harness.NewHistory(topic)
	r.c.CreateTopic(r.a, topic, witnessParts)
	r.write()
	r.c.WaitBrokersHold(r.c.Serving(), topic, r.h.Ends())
}

// end requires a healthy cluster in which both brokers have every acknowledged record, once.
func (r *witnessRun) end() {
	r.t.Helper()
	r.c.WaitHealthy()
	r.write()
	r.c.WaitBrokersHold(r.c.Serving(), r.h.Topic, r.h.Ends())
	r.h.Check(r.c.ReadBrokers(r.c.Serving(), r.h.Topic, witnessParts), witnessParts).Report(r.t)
	r.c.Verify()
	r.c.Trusted(r.t.Context())
}

// freeLogs returns when the floors have passed all earlier records, as far as the witness knows. A node
// that was restarted often has had no time for a checkpoint, and its floor takes a part of the limit.
func (r *witnessRun) freeLogs() {
	r.t.Helper()
	var want map[int]uint64
	r.await("the witness's indexes", func(ctx context.Context) (err error) {
		want, _, err = indexes(ctx, r.w, r.w)
		return err
	})
	r.write() // a checkpoint needs a command after them
	for _, n := range r.c.Serving() {
		r.await("the earlier records to be on disk", func(ctx context.Context) error {
			_, durable, err := indexes(ctx, r.w, n)
			for g, index := range want {
				if err == nil && durable[g] < index {
					err = fmt.Errorf("node %d is durable up to %v, want %v", n.ID, durable, want)
				}
			}
			return err
		})
	}
}

// await is harness.WaitFor. Each probe also checks that no node shows the witness to clients.
func (r *witnessRun) await(what string, probe func(ctx context.Context) error) {
	r.t.Helper()
	harness.WaitFor(r.t, what, witnessFor, func(ctx context.Context) error {
		r.unseen(ctx)
		return probe(ctx)
	})
}

// up returns the nodes with a broker that run.
func (r *witnessRun) up() []*harness.Node {
	return slices.DeleteFunc(r.c.Serving(), func(n *harness.Node) bool { return !n.Running() })
}

func (r *witnessRun) unseen(ctx context.Context) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for _, n := range r.up() {
		md, err := harness.Metadata(ctx, n.KafkaAddr(), bulkTopic)
		if err != nil {
			continue // it may be starting
		}
		ids := []int32{md.ControllerID}
		for _, b := range md.Brokers {
			ids = append(ids, b.NodeID)
		}
		for _, p := range md.Topics[0].Partitions {
			ids = slices.Concat(ids, []int32{p.Leader}, p.Replicas, p.ISR, p.OfflineReplicas)
		}
		if slices.Contains(ids, int32(r.w.ID)) {
			r.t.Fatalf("node %d shows the witness to clients: %+v", n.ID, md)
		}
	}
}

// write returns when some more records are acknowledged in each partition.
func (r *witnessRun) write() {
	r.t.Helper()
	r.writers++
	harness.ProduceAll(r.t, r.h, r.c.Bootstrap(), fmt.Sprint("writer-", r.writers), witnessParts, 20)
}

// offer sends one batch to the leader of a partition of bulkTopic, and returns an error unless it is acknowledged.
func (r *witnessRun) offer(ctx context.Context, p int32) error {
	led, err := harness.PartitionLeaders(ctx, r.up()[0], bulkTopic, witnessParts)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	batch := harness.FixedBatch(strings.Repeat("x", bulkBatch)).Encode()
	_, code, _, err := harness.RawProduceBytes(ctx, r.c.Node(led[p]).KafkaAddr(), bulkTopic, p, batch, 2*time.Second)
	if err == nil && code != 0 {
		err = errors.New(harness.CodeName(code))
	}
	return err
}

// bulk returns when each Raft group has taken so many more bytes.
func (r *witnessRun) bulk(bytes int) {
	r.t.Helper()
	for p := range int32(witnessParts) {
		left := bytes
		r.await("bulk to be acknowledged", func(ctx context.Context) error {
			for ; left > 0; left -= bulkBatch {
				if err := r.offer(ctx, p); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// indexes returns a node's commit and durable index of each Raft group, from the status of asked.
func indexes(ctx context.Context, asked, n *harness.Node) (commit, durable map[int]uint64, err error) {
	s, err := asked.Status(ctx)
	if err != nil {
		return nil, nil, err
	}
	commit, durable = map[int]uint64{}, map[int]uint64{}
	for _, g := range s.Groups {
		for _, m := range g.Members {
			if m.Node == n.ID {
				commit[g.Group], durable[g.Group] = m.CommitIndex, m.TrustedIndex
			}
		}
	}
	return commit, durable, nil
}

// outrun writes until a node's broker has it all on disk, and the Raft groups have taken snapshots
// since. But for the floor, no log then reaches back to the first of these records.
func (r *witnessRun) outrun(n *harness.Node) {
	r.t.Helper()
	for range 4 {
		r.write()
		r.bulk(3 * bulkBatch)
		var want map[int]uint64
		r.await("the broker to have everything on disk", func(ctx context.Context) error {
			commit, durable, err := indexes(ctx, n, n)
			if want == nil {
				want = commit
			}
			for g, index := range want {
				// The newest entry may be less than the distance between two checkpoints.
				if err == nil && durable[g]+1 < index {
					err = fmt.Errorf("node %d is durable up to %v, want %v", n.ID, durable, want)
				}
			}
			return err
		})
	}
	r.write()
}

// recoveries returns how often a node's process has taken a way of recovery.
func (r *witnessRun) recoveries(n *harness.Node, path string) float64 {
	return harness.Metric(r.t, n, `lockstep_recoveries_total{path="`+path+`"}`)
}

// filledByRaft returns when a node that was started again has every record. It must have got neither a
// snapshot nor a copy.
func (r *witnessRun) filledByRaft(n *harness.Node) {
	r.t.Helper()
	r.await(fmt.Sprintf("the records on the broker of node %d", n.ID), func(ctx context.Context) error {
		for p, want := range r.h.Ends() {
			if got, err := harness.EndOffset(ctx, n.Broker.Addr(), r.h.Topic, p); err != nil || got < want {
				return errors.Join(err, fmt.Errorf("partition %d ends at %d, want %d", p, got, want))
			}
		}
		_, err := n.Status(ctx)
		return err
	})
	if snapshots, copies := r.recoveries(n, "rebase"), r.recoveries(n, "copy"); snapshots+copies > 0 {
		r.t.Errorf("node %d got %v snapshots and made %v copies, though the log must wait for it", n.ID, snapshots, copies)
	}
}

// filledByWitness starts b while a is gone. The witness has the longest log: it must win, give
// b what it lacks, and hand over.
func (r *witnessRun) filledByWitness() {
	r.t.Helper()
	r.c.RestartNode(r.b.ID)
	r.filledByRaft(r.b)
	r.goesOnAt(r.b)
}

// goesOnAt requires that one node alone serves every acknowledged record, and takes more.
func (r *witnessRun) goesOnAt(n *harness.Node) {
	r.t.Helper()
	r.write()
	ctx, cancel := context.WithTimeout(r.t.Context(), witnessFor)
	defer cancel()
	d, err := harness.ReadTo(ctx, []string{n.KafkaAddr()}, r.h.Topic, r.h.Ends())
	if err != nil {
		r.t.Fatal(err)
	}
	r.h.Check(map[int]harness.Dump{n.ID: d}, witnessParts).Report(r.t)
}

// replace takes a new machine in for one that was lost.
func (r *witnessRun) replace(n *harness.Node) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), witnessFor)
	defer cancel()
	if err := r.c.Replace(ctx, n); err != nil {
		r.t.Fatal(err)
	}
	r.c.WaitHealthy()
}

// says returns when a node's status has a problem with these words.
func (r *witnessRun) says(n *harness.Node, words string) {
	r.t.Helper()
	r.await("status to say "+words, func(ctx context.Context) error {
		s, err := n.Status(ctx)
		if err == nil && !strings.Contains(strings.Join(s.Problems(), "\n"), words) {
			err = fmt.Errorf("node %d says %q", n.ID, s.Problems())
		}
		return err
	})
}

// createGuarded creates a topic as applications ask for it: three replicas, of which two must be in sync.
func (r *witnessRun) createGuarded(topic string) {
	r.t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(4)
	req.TimeoutMillis = 20_000
	req.Topics = append(req.Topics, harness.NewTopic(topic, witnessParts, "min.insync.replicas", "2"))
	req.Topics[0].ReplicationFactor = 3
	ctx, cancel := context.WithTimeout(r.t.Context(), witnessFor)
	defer cancel()
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, r.a.KafkaAddr(), req)
	if err != nil {
		r.t.Fatal(err)
	}
	if resp.Topics[0].ErrorCode != 0 {
		r.t.Fatalf("create %s: %s", topic, harness.TopicError(resp.Topics))
	}
	r.c.WaitLed(topic, witnessParts)
}
