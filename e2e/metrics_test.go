//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

// TestMetrics provokes what there is to see. A Prometheus server that scrapes
// the nodes judges by deploy/prometheus/lockstep.rules.yml, with its times
// divided by hasten: every alert fires on its cause, names the node or the group
// that it is about, and is gone when the cause is; none fires before. And every
// metric of the tables in docs/reference/metrics.md takes more than one value. Those that need a
// witness are left to TestMetricsWithAWitness.
func TestMetrics(t *testing.T) {
	ca, certs := testcert.NewCA(t, "nodes"), map[*harness.Node]*testcert.Cert{}
	c := harness.NewClusterWith(t, harness.ClusterOpts{Groups: 3, Program: &harness.Sabotaged, Settings: func(n *harness.Node) []string {
		certs[n] = n.CertificateOf(t, ca)
		return append(harness.RaftTLS(certs[n], ca.CertFile), "broker.log_dirs="+logDirs(n), "raft.snapshot_bytes=2MiB", "raft.log_retain_bytes=4MiB", "raft.log_limit_bytes=16MiB",
			"recovery.scrub_interval=5s", "recovery.scrub_bytes_per_second=64MiB", "recovery.copy_bytes_per_second=16MiB",
			"recovery.write_segments=true", "recovery.rebuild=manual", "raft.leader_rebalance_delay=1s", fewTransactionalIDs)
	}, Prepare: func(t *testing.T, n *harness.Node) {
		if err := os.Mkdir(n.Dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(n.Broker.DataDir(), logDirs(n)); err != nil {
			t.Fatal(err)
		}
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	defer cancel()
	s := &situations{t: t, ctx: ctx, c: c, seen: watchMetrics(t, c), prom: startPrometheus(t, c)}
	c.CreateTopic(c.Node(1), watched, watchedPartitions)
	s.w = harness.StartWorkload(t, c.Bootstrap(), watched, watchedPartitions, 50*time.Millisecond, "p1")
	begin := time.Now()
	s.take(600)                                 // at 50 a second
	s.prom.quiet(time.Since(begin) - 6*scraped) // what it has seen of the topic's creation is older

	s.buildInfo()
	s.certificateNearItsEnd(ca, certs[c.Node(1)])
	s.aboveQuota()
	s.outdatedClient()
	s.fetchSessions()
	s.droppedRecords()
	s.stuckDeadLetters()
	s.repeatedInAMerge()
	s.transactions()
	s.wrongClock()
	s.deadNode()
	s.damage()
	s.flapping()
	s.foreignWrite()
	s.brokerAway()
	s.failingFlush()
	s.majorityGone()
	s.prom.waitSilent(90 * time.Second)
	c.WaitHealthy()

	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := s.w.StopProducing(flush); err != nil {
		t.Errorf("wait for the last answers: %v", err)
	}
	s.seen.stop()
	elsewhere := slices.Concat(authorizerMetrics, witnessMetrics, stateMetrics, safetyMetrics, scrubMetrics, sickMetrics, lookupMetrics,
		verificationMetrics, divergenceMetrics, refusalMetrics, constantMetrics)
	for _, name := range documentedMetrics(t) {
		if err := s.seen.moved(name); err != nil && !slices.Contains(elsewhere, name) {
			t.Error(err)
		}
	}
	for _, name := range s.prom.alerts {
		if !s.prom.fired[name] && !slices.Contains(slices.Concat(authorizerAlerts, witnessAlerts, stateAlerts, safetyAlerts, scrubAlerts, sickAlerts, lookupAlerts, verificationAlerts, divergenceAlerts), name) {
			t.Errorf("nothing here provokes %s", name)
		}
	}
}

const (
	watched           = "watched"
	watchedPartitions = 3
)

// The limit is a setting, and its alert needs 400,000 producers. lockstep.rules_test.yml fires it.
var (
	stateMetrics = []string{"lockstep_state_memory_limit_bytes"}
	stateAlerts  = []string{"LockstepStateMemoryHigh"}
)

// These need a name server. TestFailingLookupsAreReportedWithoutADial simulates one, and lockstep.rules_test.yml fires the alert.
var (
	lookupMetrics = []string{"lockstep_failing_lookups"}
	lookupAlerts  = []string{"LockstepLookupsFail"}
)

// These need a week. TestAgeOfTheOldestPass simulates it, and lockstep.rules_test.yml fires the alert.
var (
	scrubMetrics = []string{"lockstep_scrub_overdue"}
	scrubAlerts  = []string{"LockstepScrubOverdue"}
)

// These need a sick machine. The tests of package controller simulate one, and lockstep.rules_test.yml fires the alerts.
var (
	sickMetrics = []string{"lockstep_disk_stall_seconds", "lockstep_node_backoff_seconds"}
	sickAlerts  = []string{"LockstepDiskSlow", "LockstepDiskStalls", "LockstepNodeKeepsFailing"}
)

// These need a backup and days. TestMetricsOfTheVerification simulates them, and lockstep.rules_test.yml fires the alerts.
var (
	verificationMetrics = []string{"lockstep_backup_proven_age_seconds", "lockstep_backup_damaged_generations", "lockstep_backup_read_back_bytes_total"}
	verificationAlerts  = []string{"LockstepBackupUnproven", "LockstepBackupDamaged"}
)

// TestClientsThatAreNotAllowed and TestNodeRunsWithoutItsLogOutput move these.
var refusalMetrics = []string{"lockstep_connections_not_allowed_total", "lockstep_log_lines_dropped_total"}

// These need a bug. The tests of divergedstate_test.go read the metrics, and lockstep.rules_test.yml fires the alert.
var (
	divergenceMetrics = []string{"lockstep_state_diverged", "lockstep_state_divergences_total"}
	divergenceAlerts  = []string{"LockstepDiverged"}
)

// These never change. buildInfo reads them.
var constantMetrics = []string{"lockstep_build_info"}

// logDirs is where a node finds its broker's log directory: by a link that can
// be taken away.
func logDirs(n *harness.Node) string { return filepath.Join(n.Dir, "logdirs") }

// situations are what TestMetrics brings a cluster into, and out of.
type situations struct {
	t    *testing.T
	ctx  context.Context
	c    *harness.Cluster
	seen *metricsSeen
	prom *prometheus
	w    *harness.Workload
}

// more returns when every partition has taken records from now on.
func (s *situations) more() {
	s.t.Helper()
	s.take(20)
}

// take returns when every partition has taken n records from now on.
func (s *situations) take(n int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	if err := s.w.H.WaitAcks(ctx, watchedPartitions, time.Now(), n); err != nil {
		s.t.Fatal(err)
	}
}

// buildInfo wants the versions of every node.
func (s *situations) buildInfo() {
	harness.WaitFor(s.t, "the nodes' versions", 30*time.Second, func(ctx context.Context) error {
		builds, err := s.prom.query(ctx, `lockstep_build_info{version!="", goversion=~"go.+"} == 1`)
		if err == nil && len(builds) != len(s.c.Nodes) {
			err = fmt.Errorf("they are %v", builds)
		}
		return err
	})
}

// certificateNearItsEnd gives node 1 a certificate for ten days, and then one for a year.
func (s *situations) certificateNearItsEnd(ca, inUse *testcert.Cert) {
	n := s.c.Node(1)
	expires := alert{name: "LockstepCertificateExpires", of: n}
	inUse.Replace(s.t, n.CertificateOf(s.t, ca, testcert.Until(time.Now().AddDate(0, 0, 10))))
	s.prom.waitFiring(time.Minute, expires)
	inUse.Replace(s.t, n.CertificateOf(s.t, ca))
	s.prom.waitGone(time.Minute, expires)
}

// aboveQuota has a client write a little more than its quota allows at once.
func (s *situations) aboveQuota() {
	cl, err := kgo.NewClient(append(harness.ClientOpts(s.c.Bootstrap()), kgo.ClientID("limited"), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		s.t.Fatal(err)
	}
	defer cl.Close()
	if err := errors.Join(harness.CreateAs(s.ctx, cl, "limited"), harness.AlterQuotasAs(s.ctx, cl, s.c.Node(1), harness.QuotaChange("producer_byte_rate", 10_000, "client-id", "limited"))); err != nil {
		s.t.Fatal(err)
	}
	harness.WaitFor(s.t, "a throttle time", time.Minute, func(ctx context.Context) error {
		return cmp.Or(harness.SendAs(ctx, cl, "limited", strings.Repeat("x", 20_000)), s.seen.moved("lockstep_produce_throttle_seconds_total"))
	})
}

// follower returns a node that does not lead a partition, and will not soon: the
// leaders are at home.
func (s *situations) follower(p int32) *harness.Node {
	s.t.Helper()
	s.c.BringLeadersHome()
	s.c.WaitLed(watched, watchedPartitions)
	return followerOf(s.c, s.ctx, watched, p, watchedPartitions)
}

// rebuild orders that the topic is rebuilt on a node's broker, and returns when
// it is.
func (s *situations) rebuild(n *harness.Node) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 30*time.Second)
	defer cancel()
	if _, err := n.CLI(ctx, "rebuild", watched); err != nil {
		s.t.Fatal(err)
	}
	s.c.WaitHealthy()
	s.more()
}

// damage flips a bit in a follower's copy, below the broker.
func (s *situations) damage() {
	s.t.Helper()
	n := s.follower(1)
	flipBit(s.t, n.Broker.DataDir()+"/"+watched+"-1/00000000000000000000.log")
	s.prom.waitFiring(time.Minute, alert{name: "LockstepScrubFoundDamage", of: n}, alert{name: "LockstepQuarantine", of: n})
	s.rebuild(n) // that damage was found is told for an hour: see waitSilent
	s.prom.waitGone(30*time.Second, alert{name: "LockstepQuarantine", of: n})
}

// deadNode kills a proxy, which comes back with another limit.
func (s *situations) deadNode() {
	s.t.Helper()
	n := s.c.Node(2)
	if err := n.Proc.Kill9(); err != nil {
		s.t.Fatal(err)
	}
	s.more()
	dead := []alert{{name: "LockstepNotScraped", of: n}, {name: "LockstepNodeAway", labels: series{"node": "2"}}, {name: "LockstepUnderReplicated"}}
	s.prom.waitFiring(30*time.Second, dead...)
	n.Settings = append(n.Settings, "raft.log_limit_bytes=20MiB")
	n.StartProxy(s.t)
	s.c.WaitHealthy()
	s.prom.waitGone(30*time.Second, dead...)
}

// flapping hands the leadership of a group to one node after the other.
func (s *situations) flapping() {
	s.t.Helper()
	const group = 1
	var last time.Time
	flap := alert{name: "LockstepLeadersFlap", labels: series{"group": strconv.Itoa(group)}}
	s.prom.waitFiringWhile(time.Minute, func() {
		if time.Since(last) < 2*scraped { // each term is to be seen
			return
		}
		last = time.Now()
		ctx, cancel := context.WithTimeout(s.ctx, 5*time.Second)
		defer cancel()
		leaders, err := s.c.Leaders(ctx)
		if err != nil || leaders[group] == 0 {
			return // they do not agree yet
		}
		next := leaders[group]%len(s.c.Nodes) + 1
		if _, err := s.c.Node(1).CLI(ctx, "transfer", "--group", strconv.Itoa(group), "--to", strconv.Itoa(next)); err != nil {
			s.t.Logf("no transfer: %v", err)
		}
	}, flap)
	s.more()
	s.prom.waitGone(30*time.Second, flap)
	s.c.WaitHealthy()
}

// foreignWrite puts a record into a follower's broker around the proxy.
func (s *situations) foreignWrite() {
	s.t.Helper()
	n := s.follower(0)
	b := harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{"around the proxy"}}
	if _, code, err := harness.RawProduce(s.ctx, n.Broker.Addr(), watched, 0, b); err != nil || code != 0 {
		s.t.Fatalf("write to the broker of node %d: code %d, %v", n.ID, code, err)
	}
	foreign := alert{name: "LockstepQuarantine", of: n}
	unreplicated := alert{name: "LockstepUnreplicatedRecords", of: n}
	s.prom.waitFiring(time.Minute, foreign, unreplicated)
	s.rebuild(n)
	if _, err := n.CLI(s.ctx, "saved", "discard", watched); err != nil {
		s.t.Fatal(err)
	}
	s.prom.waitGone(30*time.Second, foreign, unreplicated)
}

// brokerAway kills a broker for longer than the log reaches back. When it comes
// again there is no peer to copy from: the other brokers stand still.
func (s *situations) brokerAway() {
	s.t.Helper()
	c, away := s.c, s.c.Node(3)
	away.Broker.Kill9(s.t)
	c.CreateTopic(c.Node(1), "bulk", 6)
	ends := fillTopic(s.t, c.Bootstrap(), "bulk", 6, 96<<20)
	c.WaitBrokersHold(c.Others(away.ID), "bulk", ends)
	down, lags := alert{name: "LockstepBrokerDown", of: away}, alert{name: "LockstepBrokerLags", of: away}
	s.prom.waitFiring(time.Minute, down, lags)

	for _, n := range c.Others(away.ID) {
		if err := n.Broker.Proc.Signal(syscall.SIGSTOP); err != nil {
			s.t.Fatal(err)
		}
	}
	c.RestartBrokerOf(away)
	still := alert{name: "LockstepCopyStandsStill", of: away}
	s.prom.waitFiring(time.Minute, still, alert{name: "LockstepPartitionsUnavailable"})
	for _, n := range c.Others(away.ID) {
		if err := n.Broker.Proc.Signal(syscall.SIGCONT); err != nil {
			s.t.Fatal(err)
		}
	}
	s.prom.waitGone(time.Minute, still, down)
	waitComplete(c, s.ctx, away, "bulk", ends)
	c.WaitHealthy()
	s.prom.waitGone(30*time.Second, lags, alert{name: "LockstepPartitionsUnavailable"})
	s.more()
}

// failingFlush takes a leader's way to its broker's log directory away: what it
// writes is not trusted for a while, and under load its log is full soon.
func (s *situations) failingFlush() {
	s.t.Helper()
	leaders, err := s.c.Leaders(s.ctx)
	if err != nil {
		s.t.Fatal(err)
	}
	n := s.c.Node(leaders[0])
	if err := os.Remove(logDirs(n)); err != nil {
		s.t.Fatal(err)
	}
	load := startForeground(s.t, s.c, "load", 6)
	full := []alert{{name: "LockstepLogNearlyFull", of: n}, {name: "LockstepThrottled", of: n}}
	s.prom.waitFiring(30*time.Second, alert{name: "LockstepBrokerFlushFails", of: n})
	s.prom.waitFiring(30*time.Second, full...)
	load.stop()
	if err := os.Symlink(n.Broker.DataDir(), logDirs(n)); err != nil {
		s.t.Fatal(err)
	}
	s.prom.waitGone(time.Minute, full...)
	s.prom.waitGone(30*time.Second, alert{name: "LockstepBrokerFlushFails", of: n})
	s.c.WaitHealthy()
	s.more()
}

// majorityGone kills two proxies of three.
func (s *situations) majorityGone() {
	s.t.Helper()
	left := s.c.Node(3)
	var dead sync.WaitGroup
	for _, n := range s.c.Others(left.ID) {
		dead.Go(func() { _ = n.Proc.Kill9() })
	}
	dead.Wait()
	gone := []alert{{name: "LockstepPartitionsUnavailable"}}
	for g := range 3 {
		gone = append(gone, alert{name: "LockstepGroupWithoutLeader", labels: series{"group": fmt.Sprint(g)}})
	}
	s.prom.waitFiring(30*time.Second, gone...)
	for _, n := range s.c.Others(left.ID) {
		n.StartProxy(s.t)
	}
	s.c.WaitHealthy()
	s.prom.waitGone(30*time.Second, gone...)
	s.more()
}
