//go:build e2e

package bench

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

const (
	committedTopic      = "orders"
	committedPartitions = 6
	commitEvery         = 5 * time.Second
	produceEvery        = 5 * time.Millisecond
	// committers is the number of connections that share the groups.
	committers = 40
	// catchUp is how long the nodes may still write offsets to their brokers after the last commit.
	catchUp = 10 * time.Second
)

// committing is a cluster of three under a steady load of commits and records.
type committing struct {
	*harness.Cluster
	name              string
	groups            int
	offset            int64 // of the last commits
	commits, produces harness.Latencies
	brokerCPU         float64
	nodeCPU           float64
}

// TestBenchCommits is make bench-commits: what it costs clients and brokers that the nodes keep committed offsets on their
// brokers. This build and the previous release take turns. Environment: BENCH_GROUPS (2,000), BENCH_ROUNDS (3).
func TestBenchCommits(t *testing.T) {
	const warm, span = 60 * time.Second, 20 * time.Second
	rounds := harness.EnvInt(t, "BENCH_ROUNDS", 3)
	sides := []*committing{newCommitting(t, "previous release", harness.OlderBinary(t, harness.PreviousRelease)), newCommitting(t, "this build", nil)}
	sides[1].warmCoordinators(t)
	for _, s := range sides {
		s.run(t, warm)
		s.commits.Reset()
		s.produces.Reset()
		s.brokerCPU = 0
		s.nodeCPU = 0
	}

	for range rounds {
		for _, s := range sides {
			s.run(t, span)
		}
	}
	percent := 100 / (3 * float64(rounds) * span.Seconds())
	for _, s := range sides {
		t.Logf("%s: commits p50 %.2f ms, p99 %.2f ms; Produce p50 %.2f ms, p99 %.2f ms; of a core, each broker %.1f %%, each node %.1f %%", s.name,
			s.commits.At(0.5), s.commits.At(0.99), s.produces.At(0.5), s.produces.At(0.99), s.brokerCPU*percent, s.nodeCPU*percent)
	}
}

func newCommitting(t *testing.T, name string, program *harness.Program) *committing {
	s := &committing{name: name, groups: harness.EnvInt(t, "BENCH_GROUPS", 2000)}
	s.Cluster = harness.NewClusterWith(t, harness.ClusterOpts{Program: program,
		Prepare: func(_ *testing.T, n *harness.Node) { n.Broker.Tuning = harness.BenchJVM }})
	s.CreateTopic(s.Node(1), committedTopic, committedPartitions)
	harness.ProduceAll(t, harness.NewHistory(committedTopic), s.Bootstrap(), "bench", committedPartitions, 200)
	return s
}

// warmCoordinators commits directly to the brokers. At the measured rate, their JIT compilers would need many minutes for that code.
func (s *committing) warmCoordinators(t *testing.T) {
	const commitsEach = 1500
	var all sync.WaitGroup
	for _, n := range s.Nodes {
		for i := range committers {
			all.Go(func() {
				conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", n.Broker.Addr())
				if err != nil {
					t.Error(err)
					return
				}
				defer conn.Close()

				raw := harness.RawConn{Conn: conn, T: t}
				for range commitsEach {
					raw.Send(t, &kmsg.OffsetCommitRequest{Version: 7, Group: fmt.Sprint("group-", i), Generation: -1, Topics: harness.CommitOf(committedTopic, 0, 1)})()
				}
			})
		}
	}
	all.Wait()
}

// run measures for a span. The load begins earlier, until the brokers get their steady share of it.
func (s *committing) run(t *testing.T, span time.Duration) {
	from := time.Now().Add(commitEvery)
	ctx, cancel := context.WithDeadline(t.Context(), from.Add(span))
	defer cancel()

	var load sync.WaitGroup
	load.Go(func() { s.produce(ctx, t, from) })
	for i := range committers {
		load.Go(func() { s.commit(ctx, t, i, from) })
	}
	harness.Pause(ctx, time.Until(from))
	s.addCPU(-1)
	<-ctx.Done()
	s.addCPU(1)
	load.Wait()

	s.offset += int64(span/commitEvery) + 2
	harness.Pause(t.Context(), catchUp)
}

func (s *committing) addCPU(sign float64) {
	for _, n := range s.Nodes {
		s.brokerCPU += sign * harness.CPUSeconds(n.Broker.Proc.PID)
		s.nodeCPU += sign * harness.CPUSeconds(n.Proc.PID)
	}
}

func (s *committing) produce(ctx context.Context, t *testing.T, from time.Time) {
	cl, err := kgo.NewClient(append(harness.ClientOpts(s.Bootstrap()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))...)
	if err != nil {
		t.Error(err)
		return
	}
	defer cl.Close()

	for due := time.Now(); harness.Pause(ctx, time.Until(due)); due = due.Add(produceEvery) {
		sent := time.Now()
		cl.Produce(t.Context(), &kgo.Record{Topic: committedTopic, Value: make([]byte, 100)}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			} else if sent.After(from) {
				s.produces.Add(time.Since(sent))
			}
		})
	}
	if err := cl.Flush(t.Context()); err != nil {
		t.Error(err)
	}
}

// commit sends the commits of one connection's groups. The commits of all groups are spread evenly over the interval.
func (s *committing) commit(ctx context.Context, t *testing.T, first int, from time.Time) {
	addr, err := shares.Coordinator(ctx, s.Node(1).KafkaAddr(), "group")
	if err != nil {
		t.Error(err)
		return
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		t.Error(err)
		return
	}
	defer conn.Close()

	raw := harness.RawConn{Conn: conn, T: t}
	began := from.Add(-commitEvery)
	for i := first; harness.Pause(ctx, time.Until(began.Add(time.Duration(i)*commitEvery/time.Duration(s.groups)))); i += committers {
		group := i % s.groups
		topics := harness.CommitOf(committedTopic, int32(group%committedPartitions), s.offset+int64(i/s.groups))
		sent := time.Now()
		resp := raw.Send(t, &kmsg.OffsetCommitRequest{Version: 7, Group: fmt.Sprint("group-", group), Generation: -1, Topics: topics})()
		if err := kerr.ErrorForCode(resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode); err != nil {
			t.Error(err)
			return
		}
		if sent.After(from) {
			s.commits.Add(time.Since(sent))
		}
	}
}
