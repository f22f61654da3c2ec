//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const killedApp = "exactly"

// TestStreamsThroughKills runs the word count and the join with exactly_once_v2 in two
// instances, under a steady input. In turn it kills the coordinator, another leader with its
// broker, a broker, and an instance, each while a transaction is open. In the end every count
// and every pair is exact on every broker.
//
// Environment: E2E_KILLS (20).
func TestStreamsThroughKills(t *testing.T) {
	s := newKilledStreams(t, harness.NewCluster(t))
	s.finish(s.throughKills(harness.EnvInt(t, "E2E_KILLS", 20), func() {}))
	s.c.Verify()
	s.c.Trusted(t.Context())
}

// TestStreamsThroughARollingUpgrade ends with one instance in each transaction protocol.
func TestStreamsThroughARollingUpgrade(t *testing.T) {
	built := harness.LockstepBinary(t)
	s := newKilledStreams(t, harness.NewClusterWith(t, harness.ClusterOpts{Program: harness.OlderBinary(t, harness.PreviousRelease)}))
	stopFeed := s.begin()
	for _, n := range s.c.Nodes {
		s.inTransaction(n.ID)
		n.StopProxy(t)
		n.Bin = built
		n.StartProxy(t)
		s.c.WaitHealthy()
		s.goesOn()
	}
	s.killInstance(0)
	s.goesOn()

	first := s.epochs()
	s.until(func(context.Context) error {
		var rises []int16
		for id, epoch := range s.epochs() {
			rises = append(rises, epoch-first[id])
		}
		if slices.Max(rises) < 5 || slices.Min(rises) >= 5 {
			return fmt.Errorf("the epochs have risen by %v, but the commits of exactly one instance should bump them", rises)
		}
		return nil
	})
	s.counted(stopFeed())
	s.c.Verify()
}

// epochs returns the producer epoch of each instance's transactional id.
func (s *killedStreams) epochs() map[string]int16 {
	ctx, addr := s.t.Context(), s.c.Node(s.coordinator()).KafkaAddr()
	listed, err := harness.RawCall[*kmsg.ListTransactionsResponse](ctx, addr, new(kmsg.ListTransactionsRequest))
	s.must(err)
	describe := new(kmsg.DescribeTransactionsRequest)
	for _, state := range listed.TransactionStates {
		describe.TransactionalIDs = append(describe.TransactionalIDs, state.TransactionalID)
	}
	described, err := harness.RawCall[*kmsg.DescribeTransactionsResponse](ctx, addr, describe)
	s.must(err)

	epochs := make(map[string]int16)
	for _, state := range described.TransactionStates {
		epochs[state.TransactionalID] = state.ProducerEpoch
	}
	if len(epochs) != len(s.apps) {
		s.t.Fatalf("the transactional ids are %v", epochs)
	}
	return epochs
}

// newKilledStreams has two instances of the classic protocol. A short session lets the other one take
// over soon, and with any lag acceptable an instance gets its share of the tasks back at once.
func newKilledStreams(t *testing.T, c *harness.Cluster) *killedStreams {
	return &killedStreams{t: t, c: c, apps: make([]*runningApp, 2), repartition: "KSTREAM-AGGREGATE-STATE-STORE-0000000004-repartition",
		configs: func(int) []string {
			return []string{"session.timeout.ms=6000", "heartbeat.interval.ms=500", "acceptable.recovery.lag=1000000000"}
		}}
}

// begin returns when all tasks work on a steady input. stopFeed returns how many inputs were sent.
func (s *killedStreams) begin() (stopFeed func() int) {
	t := s.t
	for _, topic := range []string{"lines", "left", "right", "counts", "joined"} {
		s.c.CreateTopic(s.c.Node(1), killedApp+"-"+topic, streamsPartitions)
	}
	for i := range s.apps {
		s.start(i)
	}
	feed, err := startFeed(t.Context(), s.c.Bootstrap(), func(i int) []*kgo.Record { return streamsInput(killedApp, i) })
	s.must(err)
	t.Cleanup(func() { <-feed.done })
	s.goesOn()

	return func() int {
		sent, err := feed.stop()
		s.must(err)
		return sent
	}
}

// throughKills returns how many inputs were sent. It calls recovered after each kill.
func (s *killedStreams) throughKills(count int, recovered func()) (sent int) {
	stopFeed := s.begin()
	kills := []func(round int) string{s.killCoordinator, s.killLeader, s.killBroker, s.killInstance}
	for n := range count {
		begin := time.Now()
		what := kills[n%len(kills)](n / len(kills))
		s.c.WaitHealthy()
		s.goesOn()
		recovered()
		s.t.Logf("kill %d, %s: it is back, and all tasks commit, after %s", n+1, what, time.Since(begin).Round(100*time.Millisecond))
	}
	return stopFeed()
}

// killedStreams belongs to the test's goroutine.
type killedStreams struct {
	t           *testing.T
	c           *harness.Cluster
	apps        []*runningApp
	configs     func(instance int) []string
	repartition string // the name of the word count's topic
	newest      bool   // the instances have the newest release of Kafka Streams
}

func (s *killedStreams) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// start starts an instance on the state that it had.
func (s *killedStreams) start(i int) {
	dir := filepath.Join(s.c.Dir, "instance"+strconv.Itoa(i))
	s.must(os.MkdirAll(dir, 0o755))
	s.t.Setenv("ROCKSDB_SHAREDLIB_DIR", dir) // a killed instance leaves that library behind
	jars := harness.AppJars
	if s.newest {
		jars = newestStreamsJars
	}
	a, err := startWith(jars, dir, "instance "+strconv.Itoa(i), "compat/apps/StreamsApp.java",
		append([]string{strings.Join(s.c.Bootstrap(), ","), killedApp, "exactly_once_v2", dir}, s.configs(i)...)...)
	s.must(err)
	s.t.Cleanup(func() {
		if err := a.proc.Kill9(); err != nil {
			s.t.Error(err)
		}
	})
	s.apps[i] = a
}

// until waits for ok. No instance may end by itself meanwhile.
func (s *killedStreams) until(ok func(ctx context.Context) error) {
	s.t.Helper()
	s.must(s.apps[0].until(s.t.Context(), func(ctx context.Context) error {
		for _, a := range s.apps[1:] {
			if a.proc.Exited() {
				s.must(a.stop(ctx))
			}
		}
		return ok(ctx)
	}))
}

// goesOn returns when every task has committed a transaction since the call.
func (s *killedStreams) goesOn() {
	s.t.Helper()
	first := map[string]map[int32]int64{}
	s.until(func(ctx context.Context) (stuck error) {
		for _, topic := range []string{"lines", "left", s.repartition} {
			now, err := compatCommittedOffsets(ctx, s.c, killedApp, killedApp+"-"+topic, streamsPartitions)
			if err != nil {
				return err
			}
			if len(now) != streamsPartitions || slices.Min(slices.Collect(maps.Values(now))) < 0 {
				return fmt.Errorf("the offsets of %s are %v", topic, now)
			}
			if first[topic] == nil {
				first[topic] = now
			}
			for p, offset := range now {
				if offset <= first[topic][p] {
					stuck = fmt.Errorf("the offset of %s/%d stays at %d", topic, p, offset)
				}
			}
		}
		return stuck
	})
}

// inTransaction returns at a moment when a node's broker has an open transaction.
func (s *killedStreams) inTransaction(id int) {
	s.t.Helper()
	s.must(whileOpen(s.t.Context(), s.c.Node(id).Broker.Addr(), killedApp+"-joined", streamsPartitions))
}

func (s *killedStreams) coordinator() (id int) {
	s.until(func(ctx context.Context) (err error) {
		id, err = coordinatorOf(ctx, s.c, killedApp)
		return err
	})
	return id
}

// killCoordinator leaves the broker running, and the node dead until another has taken over.
func (s *killedStreams) killCoordinator(int) string {
	id := s.coordinator()
	s.inTransaction(id)
	s.must(s.c.Node(id).Proc.Kill9())
	s.until(func(ctx context.Context) error {
		next, err := coordinatorOf(ctx, s.c, killedApp)
		if err == nil && next == id {
			err = fmt.Errorf("node %d is dead and still named as the coordinator", id)
		}
		return err
	})
	s.c.Node(id).StartProxy(s.t)
	return fmt.Sprintf("the coordinator, node %d", id)
}

// killLeader takes a leader of the output that is not the coordinator.
func (s *killedStreams) killLeader(round int) string {
	var id int
	coordinator := s.coordinator()
	s.until(func(ctx context.Context) error {
		leaders, err := harness.PartitionLeaders(ctx, s.c.Node(coordinator), killedApp+"-joined", streamsPartitions)
		for i := range s.c.Nodes {
			if id = s.c.Nodes[(round+i+1)%len(s.c.Nodes)].ID; id != coordinator && len(harness.LedBy(leaders, id)) > 0 {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("the leaders are %v", leaders))
	})
	s.inTransaction(id)
	s.c.KillNode(id)
	s.c.RestartNode(id)
	return fmt.Sprintf("a leader with its broker, node %d", id)
}

func (s *killedStreams) killBroker(round int) string {
	n := s.c.Nodes[round%len(s.c.Nodes)]
	s.inTransaction(n.ID)
	n.Broker.Kill9(s.t)
	s.c.RestartBrokerOf(n)
	return fmt.Sprintf("the broker of node %d", n.ID)
}

func (s *killedStreams) killInstance(round int) string {
	i := round % len(s.apps)
	s.must(s.apps[i].killInTransaction(s.t.Context(), s.c.Node(1).Broker.Addr(), killedApp+"-joined", streamsPartitions))
	s.start(i)
	return fmt.Sprintf("instance %d", i)
}

func (s *killedStreams) finish(sent int) {
	if s.counted(sent) == 0 {
		s.t.Error("no kill aborted a transaction: nothing was shown")
	}
}

// counted waits until all input has come out, stops the instances, and counts on every broker.
func (s *killedStreams) counted(sent int) (aborted int) {
	ctx, r := s.t.Context(), &compatRun{c: s.c}
	outputs := map[string]func([]fullRecord) error{
		killedApp + "-joined": joinOf(sent),
		killedApp + "-counts": func(records []fullRecord) error { return errors.Join(countsOf(sent)(records), countsRise(records)) },
	}
	for topic, want := range outputs {
		s.until(func(ctx context.Context) error { return r.holds(ctx, topic, streamsPartitions, want) })
	}
	for _, a := range s.apps {
		s.must(a.stop(ctx))
	}
	for topic, want := range outputs {
		l, err := settledLog(ctx, s.c, topic, streamsPartitions)
		s.must(errors.Join(err, want(l.records)))
		s.t.Logf("%s is exact for %d inputs: %d committed records, %d aborted, %d markers", topic, sent, len(l.records), l.aborted, l.markers)
		aborted += l.aborted
	}
	return aborted
}

// countsRise wants no count of a word twice, and none below an earlier one.
func countsRise(records []fullRecord) error {
	last := map[string]int{}
	for _, r := range records {
		n, err := strconv.Atoi(r.id)
		if err != nil || n <= last[r.key] {
			return fmt.Errorf("%q was counted %d times, and then %q times at %d/%d", r.key, last[r.key], r.id, r.partition, r.offset)
		}
		last[r.key] = n
	}
	return nil
}
