//go:build e2e

package realsize

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// logRetainBytes is the default of raft.log_retain_bytes.
const logRetainBytes = 512 * mib

// kafkaDefaults undo what the harness sets for a quick start.
var kafkaDefaults = []string{"broker.session.timeout.ms=9000", "broker.heartbeat.interval.ms=2000", "num.network.threads=3", "num.io.threads=8"}

// site is the cluster and its clients.
type site struct {
	*harness.Cluster
	size int64

	large     *ledger // is rebuilt
	archive   *ledger // is restored
	wide      *ledger // has most of the partitions
	unrelated *ledger // shows the pauses
	streams   *wordCount

	copiedBefore float64         // by node 2, before its rebuild
	loads        map[replica]int // at the last expectLoads
	rows         []row
}

// takeOver fills one broker, starts its clients, and puts a node in its place.
func takeOver(t *testing.T, size int64) *site {
	s := &site{size: size, loads: map[replica]int{}}
	dir := harness.RunDir(t)
	t.Cleanup(s.removeData)

	settings := append(stores.Directory(t).Settings, "topics.adopt=all", "raft.founders=1")
	if size < realSize {
		settings = append(settings, fmt.Sprint("raft.log_retain_bytes=", s.scaled(logRetainBytes)))
	}

	var loopback int
	var stopped time.Time
	harness.NewClusterWith(t, harness.ClusterOpts{Dir: dir, Begin: 1, Spare: 2, NoWait: true, Segments: true,
		Settings: func(*harness.Node) []string { return settings },
		Prepare: func(_ *testing.T, n *harness.Node) {
			asShipped(n.Broker)
			if n.ID == 1 {
				loopback, n.Broker.Port = n.Broker.Port, n.KafkaPort
			}
		},
		Seed: func(c *harness.Cluster) {
			s.Cluster = c
			s.startClients()
			stopped = s.moveBroker(loopback)
		}})
	t.Cleanup(s.report)

	s.measureSince(stopped, "takeover", s.awaitClients)
	s.judgeTakeover()
	return s
}

var readInPause = regexp.MustCompile(`read-bytes=(\d+)`)

// judgeTakeover requires that the node read little while clients waited. In a move all topics pause.
func (s *site) judgeTakeover() {
	for _, l := range s.ledgers() {
		s.rows[0].pause = max(s.rows[0].pause, l.takePause())
	}

	said := strings.Join(s.LogLines("took over from the broker"), "\n")
	s.T.Log(said)

	found := readInPause.FindStringSubmatch(said)
	if found == nil {
		s.T.Fatal("the node does not say what it read in the pause")
	}
	read, err := strconv.Atoi(found[1])
	must(s.T, err)

	// Each partition's last batch, and as much again for what was written after doctor.
	if read > 2*1000*batchBytes {
		s.T.Errorf("the node read %d MiB while clients waited", read/mib)
	}
}

// asShipped gives a broker the JVM and the settings of Kafka's own scripts.
func asShipped(b *harness.Broker) {
	b.Tuning = append(slices.Clone(harness.BenchJVM), "-Xms1g", "-Xmx1g")
	b.Settings = kafkaDefaults
}

// scaled makes a size smaller for a run below the real size.
func (s *site) scaled(bytes int64) int64 {
	return bytes * (min(s.size, realSize) / mib) / (realSize / mib)
}

// startClients makes 1,000 partitions, of which Kafka Streams has 36.
func (s *site) startClients() {
	t, b := s.T, s.Node(1).Broker
	s.large = newLedger(t, b, 48, "large")
	s.archive = newLedger(t, b, 110, "archive")
	s.wide = newLedger(t, b, 100, "wide-1", "wide-2", "wide-3", "wide-4", "wide-5", "wide-6", "wide-7", "wide-8")
	s.unrelated = newLedger(t, b, 6, "unrelated")
	s.streams = startWordCount(t, s.Dir, b)

	s.large.fill(s.size * 6 / 10)
	s.archive.fill(s.size * 2 / 10)
	s.wide.fill(s.size * 2 / 10)
	syscall.Sync() // an old broker's records are on its disk

	s.large.start(1, 32)
	s.archive.start(1, 1)
	s.wide.start(5, 1)
	s.unrelated.start(6, 1)
	s.awaitClients()

	for _, l := range s.ledgers() {
		l.takePause()
	}
}

// moveBroker restarts the first broker on another port, and returns when that began.
func (s *site) moveBroker(port int) time.Time {
	n := s.Node(1)
	n.Upstream = n.Broker.Machine.Addr(port)
	s.configure(n)
	s.doctor(n)

	began := time.Now()
	s.shutDown(n.Broker)
	n.Broker.Port = port
	must(s.T, n.Broker.WriteProperties())
	must(s.T, n.Broker.Spawn())
	return began
}

// doctor reads the broker while it still serves its clients, as the manual's step before the restart does.
func (s *site) doctor(n *harness.Node) {
	args := []string{"doctor", "--verbose", "--config", n.ConfFile()}
	for _, setting := range n.Settings {
		args = append(args, "--set", setting)
	}

	began := time.Now()
	out, err := harness.RunTool(limited(s.T), n.Bin, args...)
	must(s.T, err)
	s.T.Logf("lockstep doctor took %s:\n%s", harness.Ms(time.Since(began)), out)
}

func (s *site) configure(n *harness.Node) {
	must(s.T, n.WriteConfig(s.Nodes, filepath.Base(s.Dir), 3, "wal"))
}

func (s *site) shutDown(b *harness.Broker) {
	must(s.T, b.Proc.Stop(limited(s.T)))
}

func (s *site) ledgers() []*ledger {
	return []*ledger{s.unrelated, s.large, s.archive, s.wide}
}

// awaitClients returns when all that was sent so far is acknowledged, and Kafka Streams has counted it.
func (s *site) awaitClients() {
	for _, l := range s.ledgers() {
		l.awaitAcks()
	}
	s.streams.awaitCounts()
}

// awaitHealthy returns when every node calls the cluster healthy, and all clients are served.
func (s *site) awaitHealthy() {
	await(s.T, "a healthy cluster", func(ctx context.Context) error {
		for _, n := range s.Nodes {
			if !n.Running() {
				s.T.Fatalf("node %d has ended", n.ID)
			}

			status, err := n.Status(ctx)
			if err != nil {
				return err
			}
			if !status.Healthy {
				return errors.New(strings.Join(status.Problems(), "; "))
			}
		}
		return nil
	})
	s.awaitClients()
}

// command runs lockstep against a node.
func (s *site) command(node int, args ...string) {
	out, err := s.Node(node).CLI(limited(s.T), args...)
	must(s.T, err)
	s.T.Logf("lockstep %s:\n%s", strings.Join(args, " "), harness.LastBytes(out, 1000))
}

// checkRecords stops the writers, and reads everything back.
func (s *site) checkRecords() {
	for _, l := range s.ledgers() {
		l.stop()
	}
	s.streams.stopLines()

	for _, l := range s.ledgers() {
		l.readBack()
	}
	s.streams.check()
}

// removeData frees the disk also after a failure, which keeps the nodes' files and all logs.
func (s *site) removeData() {
	if s.Cluster == nil {
		return
	}
	for _, n := range s.Nodes {
		must(s.T, os.RemoveAll(n.Broker.DataDir()))
	}
}

// limited returns the context for one step.
func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), stepLimit)
	t.Cleanup(cancel)
	return ctx
}

// await asks once a second, which costs the cluster little, and logs once a minute what it waits for.
func await(t *testing.T, what string, probe func(context.Context) error) {
	t.Helper()
	logged := time.Now()
	err := harness.WaitUntil(limited(t), time.Second, func(ctx context.Context) error {
		err := probe(ctx)
		if err != nil && time.Since(logged) > time.Minute {
			logged = time.Now()
			t.Logf("waiting for %s: %.600s", what, err)
		}
		return err
	})
	if err != nil {
		t.Fatalf("wait for %s: %v", what, err)
	}
}

// newClient retries after 100 ms, as Java's clients do. franz-go's own seconds would hide the cluster's pauses.
func newClient(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	const backoff = 100 * time.Millisecond
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr), kgo.MetadataMinAge(backoff),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }), kgo.UnknownTopicRetries(-1))...)
	must(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// repeat calls f ten times a second until the returned function is called, or the test ends.
func repeat(t *testing.T, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for harness.Pause(ctx, 100*time.Millisecond) {
			f()
		}
	}()

	stop = func() {
		cancel()
		<-done
	}
	t.Cleanup(stop)
	return stop
}
