package doctor

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/configs"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/testaddr"
)

// fakeBroker is a Broker that returns fixed values.
type fakeBroker struct {
	nodes    map[int32]string
	settings map[string]string
	topics   map[string]map[string]string
	quotas   map[string]float64
	err      error
}

func (p fakeBroker) Describe(context.Context) (string, error)        { return "kafka", p.err }
func (p fakeBroker) Nodes(context.Context) (map[int32]string, error) { return p.nodes, p.err }
func (p fakeBroker) Settings(context.Context, int32) (map[string]string, error) {
	return p.settings, p.err
}
func (p fakeBroker) TopicSettings(_ context.Context, topics, _ []string) (map[string]map[string]string, error) {
	out := make(map[string]map[string]string)
	for _, name := range topics {
		if have, ok := p.topics[name]; ok {
			out[name] = have
		}
	}
	return out, p.err
}
func (p fakeBroker) OwnQuotas(context.Context, string) (map[string]float64, error) {
	return p.quotas, p.err
}
func (p fakeBroker) find(t *testing.T) []Finding {
	t.Helper()
	return runChecks(t.Context(), brokerChecks(p, "b:1", "lockstep", []string{"here:9092"}, 8<<20))
}

// has requires a finding of severity s whose What contains part. Unless it is OK, the finding must have a next step.
func has(t *testing.T, fs []Finding, s Severity, part string) {
	t.Helper()
	for _, f := range fs {
		if f.Severity == s && strings.Contains(f.What, part) {
			if s != OK && f.Next == "" || (s == Warning || s == Error) && f.Why == "" {
				t.Errorf("%+v has no next step, or does not say why", f)
			}
			return
		}
	}
	t.Errorf("no %s with %q: %+v", s, part, fs)
}

func TestBroker(t *testing.T) {
	t.Parallel()
	alone := map[int32]string{1: "127.0.0.1:19092"}
	good := fakeBroker{nodes: alone, settings: map[string]string{"auto.create.topics.enable": "false", "offsets.topic.replication.factor": "1", "socket.request.max.bytes": "104857600",
		"log.segment.bytes": "1048576", "log.message.timestamp.type": "CreateTime", "compression.type": "producer", "create.topic.policy.class.name": ""}}
	for _, f := range good.find(t) {
		if f.Severity != OK {
			t.Errorf("unexpected finding: %+v", f)
		}
	}
	for name, want := range map[string]struct {
		value string
		Severity
	}{
		"auto.create.topics.enable": {"true", Warning}, "delete.topic.enable": {"false", Error},
		"offsets.topic.replication.factor": {"3", Error}, "transaction.state.log.replication.factor": {"3", Warning},
		"min.insync.replicas": {"2", Error}, "socket.request.max.bytes": {"1048576", Error},
		"log.message.timestamp.type": {"LogAppendTime", Warning}, "compression.type": {"gzip", Warning},
		"create.topic.policy.class.name": {"com.example.No", Warning}, "alter.config.policy.class.name": {"com.example.No", Warning},
	} {
		has(t, fakeBroker{nodes: alone, settings: map[string]string{name: want.value}}.find(t), want.Severity, name+" is "+want.value)
	}
	has(t, fakeBroker{nodes: alone, settings: map[string]string{"socket.request.max.bytes": "20000000"}}.find(t), Warning, "socket.request.max.bytes is 20000000")
	has(t, fakeBroker{nodes: alone, quotas: map[string]float64{"producer_byte_rate": 1024}}.find(t), Warning, "producer_byte_rate is 1024 for lockstep's own connection")
	has(t, fakeBroker{nodes: map[int32]string{1: "10.0.0.1:9092"}}.find(t), Warning, "other machines")
	has(t, fakeBroker{nodes: map[int32]string{1: "here:9092"}}.find(t), Error, "where clients reach this node")
	has(t, fakeBroker{nodes: map[int32]string{1: "a:1", 2: "b:1"}}.find(t), Error, "cluster of 2")
	dead := fakeBroker{err: errors.New("refused")}.find(t)
	has(t, dead, Error, "no Kafka broker responds at b:1")
	has(t, dead, Unknown, "cannot be queried")
	if !HasErrors(dead) || HasErrors(good.find(t)) {
		t.Error("warnings count as errors")
	}
}

func TestLatencyEstimateFromFsyncs(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	has(t, syncFindings("d", []time.Duration{ms}, 0), OK, "a produce takes 1ms more")
	has(t, syncFindings("d", []time.Duration{300 * ms}, 0), Warning, "a failover about 2.7s")
	has(t, syncFindings("d", []time.Duration{ms, ms, 6 * time.Second}, 0), Warning, "6s at worst")
	has(t, syncFindings("d", []time.Duration{ms, ms, 6 * time.Second}, 5*time.Second), Error, "6s at worst")
}

func TestMachine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run := func(checks []Check) []Finding { return runChecks(t.Context(), checks) }
	found := run(diskChecks(filepath.Join(dir, "not", "yet"), []string{filepath.Join(dir, "no")}, time.Hour, 1))
	has(t, found, OK, "syncs of 4096 bytes")
	has(t, found, Error, "no such file")
	has(t, run(diskChecks(dir, nil, time.Nanosecond, 1<<62)), Error, "at worst")
	has(t, run(diskChecks(dir, nil, time.Hour, 1<<62)), Warning, "are free")
	small, large := configs.Config{Limits: configs.Limits{MaxConnections: 1, MemoryBudget: 1}}, configs.Config{Limits: configs.Limits{MaxConnections: 1 << 30, MemoryBudget: 1 << 60}}
	has(t, run(limitChecks(small)), OK, "the budget is")
	has(t, run(limitChecks(large)), Warning, "files may be open")
	has(t, run(limitChecks(large)), Warning, "limits.memory_budget is")
	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
		t.Errorf("files remain: %v, %v", left, err)
	}
	file := filepath.Join(dir, "x.pem")
	has(t, run([]Check{certificateCheck("raft.tls", file)}), Error, "no such file")
	if err := os.WriteFile(file, []byte("nothing"), 0o600); err != nil {
		t.Fatal(err)
	}
	has(t, run([]Check{certificateCheck("raft.tls", file)}), Error, "holds no PEM")
}

func TestNetwork(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	taken := ln.Addr().String()
	defer ln.Close()
	closed := testaddr.Local().Free(t)
	found := runChecks(t.Context(), addressChecks([]string{"127.0.0.1:1", "no-such-host.invalid:1"}, []Peer{{2, taken, false}, {3, closed, false}, {4, "no-such-host.invalid:2", false}}))
	has(t, found, OK, "the name resolves")
	has(t, found, OK, taken+" is reachable")
	has(t, found, Warning, closed)
	has(t, found, Error, "no-such-host.invalid")

	running := func(st *NodeReport, err error, ports map[string]string) []Finding {
		return runChecks(t.Context(), []Check{runningNodeCheck(func(context.Context) (*NodeReport, error) { return st, err }, ports)})
	}
	has(t, running(nil, syscall.ECONNREFUSED, map[string]string{"raft.listen": closed}), OK, "does not run")
	has(t, running(nil, syscall.ECONNREFUSED, map[string]string{"raft.listen": taken}), Error, "raft.listen")
	has(t, running(nil, errors.New("odd"), nil), Unknown, "odd")
	noLeader := finding.New(finding.NoLeader, "group 1 has no leader")
	has(t, running(&NodeReport{Status: status.Cluster{Findings: []finding.Finding{noLeader}}}, nil, nil), Error, "group 1 has no leader")
	withSecond := func(version string, alive bool) *NodeReport {
		nodes := []status.Node{{ID: 1, Alive: true, Version: "a"}, {ID: 2, Alive: alive, Version: version}}
		return &NodeReport{Status: status.Cluster{NodeID: 1, Healthy: true, Nodes: nodes}}
	}
	has(t, running(withSecond("b", false), nil, nil), OK, "healthy")
	has(t, running(withSecond("b", true), nil, nil), Warning, "2 versions")
	has(t, running(withSecond("a", true), nil, nil), OK, "healthy")
	has(t, running(&NodeReport{ReachError: "404"}, nil, nil), Unknown, "404")
}

func TestPeers(t *testing.T) {
	t.Parallel()
	peers := func(v announce.PeerReach) []Finding {
		return runChecks(t.Context(), []Check{runningNodeCheck(func(context.Context) (*NodeReport, error) {
			return &NodeReport{Status: status.Cluster{Healthy: true, Nodes: []status.Node{{ID: 1, Kafka: map[string]string{"APPS": "here:9092"}}}},
				PeerViews: map[int32]announce.PeerReach{2: v, 3: {DialErrors: map[string]string{"here:9092": ""}}}}, nil
		}, nil)})
	}
	has(t, peers(announce.PeerReach{DialErrors: map[string]string{"here:9092": ""}, ClockOffset: 20 * time.Millisecond}), OK, "2 other nodes reach")
	has(t, peers(announce.PeerReach{DialErrors: map[string]string{"here:9092": "connection refused"}}), Warning, "node 2 does not reach here:9092")
	has(t, peers(announce.PeerReach{DialErrors: map[string]string{"here:7400": "connection refused"}}), Error, "node 2 does not reach here:7400")
	has(t, peers(announce.PeerReach{DialErrors: map[string]string{"127.0.0.1:9092": "connection refused"}}), Warning, "node 2 does not reach 127.0.0.1:9092")
	has(t, peers(announce.PeerReach{ClockOffset: -3 * time.Second}), Warning, "the clock of node 2 is -3s off")
	has(t, peers(announce.PeerReach{Error: "no such method"}), Unknown, "no such method")
	// The round trip may explain the whole difference between the clocks.
	has(t, peers(announce.PeerReach{ClockOffset: 3 * time.Second, Uncertainty: 3 * time.Second}), OK, "healthy")
}

// Doctor does not wait for a check that hangs and ignores its context.
func TestHangingCheckIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := make(chan struct{})
		defer close(hang)
		found := runChecks(t.Context(), []Check{
			{"hangs", func(context.Context) []Finding { <-hang; return nil }},
			{"well", func(context.Context) []Finding { return ok("fine") }},
		})
		if len(found) != 2 || found[0].Severity != Unknown || found[0].Check != "hangs" || found[1].What != "fine" {
			t.Errorf("%+v", found)
		}
	})
}
