package status_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
	"lockstep/transport"
)

// destructive matches the steps that can lose records.
var destructive = regexp.MustCompile(`lockstep (recover|rebuild|accept-loss|saved discard|members (remove|replace))|--force|delete`)

// summarizes checks the summary as the command line makes it, from JSON. A pattern that begins with ! must not match.
func summarizes(t *testing.T, s status.Cluster, patterns ...string) {
	t.Helper()
	var sent status.Cluster
	raw, err := json.Marshal(s)
	if err == nil {
		err = json.Unmarshal(raw, &sent)
	}
	if err != nil {
		t.Fatal(err)
	}

	summary := sent.Summary()
	text := fmt.Sprintf("records: %s\nclients: %s\n%d causes\n", summary.Records, summary.Clients, len(summary.Findings))
	for _, c := range summary.Findings {
		text += c.What + " => " + c.Step() + "\n"
		if c.Next == "" || destructive.MatchString(c.Next) {
			t.Errorf("the next step for %q is %q", c.What, c.Next)
		}
	}

	for _, p := range patterns {
		pattern, absent := strings.CutPrefix(p, "!")
		if regexp.MustCompile(pattern).MatchString(text) == absent {
			t.Errorf("want %q of\n%sproblems: %q", p, text, s.Problems())
		}
	}
}

func TestSummaryWhileNodesStop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		asked := r.Members[1]
		r.Create(asked, "t", 4)
		r.Settle()
		summarizes(t, asked.Cluster.Status(), "records: safe: 0 of 4 .* 3 or more", "clients: served: 4 of 4", "0 causes")

		r.Stop(2)
		watch.Pause(t.Context(), 20*time.Second)
		summarizes(t, asked.Cluster.Status(), "records: safe: 4 of 4 .* 2 or more", "clients: served", "1 causes",
			`node 2 is down for 2\d s: nothing listens .*lost-machine.md`)
		if st := asked.Cluster.Status(); st.Summary().Records.Level != status.LevelGood {
			t.Errorf("the answer \"safe\" is shown as a warning: %+v", st.Summary().Records)
		}
		if m := asked.Cluster.Members()[1]; m.Absence == nil || m.Absence.Seconds < 20 || m.Problem != "" {
			t.Errorf("member %+v", m)
		}

		r.Stop(3, 1)
		r.Start(1)
		watch.Pause(t.Context(), 5*time.Second)
		summarizes(t, r.Members[1].Cluster.Status(), "records: unknown", "clients: NOT SERVED", "!cut off", "!lost-machine.md",
			"3 causes\nthe majority is lost: node 1 is missing nodes 2 and 3 .*lost-majority.md", `node 3 is down for at least \d s`)
	})
}

func TestSummaryOfACutLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Linked(t, nil)
		r.Cut(1, 2)
		watch.Pause(t.Context(), 15*time.Second)

		summarizes(t, r.Members[1].Cluster.Status(), "node 2 is cut off .*node 3 hears it", "!lost-machine.md")
		summarizes(t, r.Members[3].Cluster.Status(), "node 1 does not hear node 2.* => .*firewalls of both machines")

		for id, m := range r.Members {
			if counted := m.Cluster.Status().Safety; counted.Tolerates != 0 || counted.Needed[3] == "" {
				t.Errorf("only node 3 connects the others, but node %d tolerates %d failures and needs %v", id, counted.Tolerates, counted.Needed)
			}
		}
	})
}

func TestSummaryBelowMinInSync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		asked := r.Members[1]
		r.Create(asked, "lenient", 1)
		strict := proxy.TopicSpec{Name: "strict", Partitions: 2, Config: map[string]string{"min.insync.replicas": "3"}}
		if err := asked.Cluster.CreateTopic(r.Ctx(), strict); err != nil {
			t.Fatal(err)
		}
		r.Settle()

		r.Stop(2)
		watch.Pause(t.Context(), 10*time.Second)
		summarizes(t, asked.Cluster.Status(), "clients: partly served: 2 partitions are below min.insync.replicas")
	})
}

func TestSummaryOfAWritePastTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		applier := r.Members[2].Applier

		for _, c := range []struct{ reason, want string }{
			{"too-long: by 6 records", "node 2 has records in t/0 that were written directly"},
			// An old broker behind a new data_dir looks the same.
			{`foreign-write: the broker already has a topic "t"`, "node 2 has records in t/0 that its node did not write: .*from before"},
		} {
			applier.Edit(func() {
				applier.Trouble[clustertest.TopicGroup(topic, 0)] = []apply.PartitionStatus{
					{Topic: "t", TopicID: topic.ID, State: replicastate.Quarantined, Reason: c.reason, Since: time.Now()}}
			})
			r.Settle()

			summarizes(t, r.Members[1].Cluster.Status(), "1 causes", c.want)
		}
	})
}

// threeNodes is a healthy cluster as node 1 sees it.
func threeNodes() status.Cluster {
	s := status.Cluster{NodeID: 1, Groups: []status.Group{{Leader: 1}},
		Safety: safety.Report{Tolerates: 1, AnyMajority: true, Total: 4, Fewest: 3, Current: true}}
	for id := range int32(3) {
		s.Nodes = append(s.Nodes, status.Node{ID: id + 1, Alive: true, Broker: status.Broker{State: "up"}})
	}
	return s
}

func absentNode(id int32, fault transport.DialFault) status.Node {
	return status.Node{ID: id, Absence: &status.Absence{Seconds: 58, Fault: fault, Reason: "REASON"}}
}

func TestSummaryNamesTheCause(t *testing.T) {
	refilled := &announce.RecoveryReport{Copy: &announce.CopyReport{}, Paths: map[apply.Path]uint64{apply.PathWiped: 4}}

	for name, c := range map[string]struct {
		damage func(*status.Cluster)
		want   []string
	}{
		"lost machine": {func(s *status.Cluster) { s.Nodes[1] = absentNode(2, transport.FaultNoResponse) },
			[]string{"node 2 is down for 58 s.*machine is off.*lost-machine.md"}},
		"machines have just vanished": {func(s *status.Cluster) {
			s.Nodes[1].Silent = time.Second
			s.Nodes[2].Silent = time.Second
			s.Safety.Partitions = []safety.UnderReplicated{{Complete: []int32{1, 2}, Incomplete: []int32{3}}}
		}, []string{"records: unknown.*nodes 2 and 3", "clients: unknown", "node 3 has been silent for 1 s", "!caught up"}},
		"one late report": {func(s *status.Cluster) { s.Nodes[1].Silent = 500 * time.Millisecond },
			[]string{"records: safe", "clients: served", "0 causes"}},
		"silence hides no risk": {func(s *status.Cluster) {
			s.Nodes[1].Silent = time.Second
			s.Safety.Fewest = 1
		}, []string{"records: AT RISK"}},
		"report of a former data_dir": {func(s *status.Cluster) {
			s.Nodes[1].Problem = "its data_dir is new; run `lockstep members replace 2`"
			s.Nodes[1].ProblemKind = finding.WrongDataDir
			s.Groups[0].Members = []status.Replica{{Node: 2, Role: "follower"}}
		}, []string{"records: unknown.*node 2", "lost-machine.md"}},
		"standstill": {func(s *status.Cluster) { s.Nodes[1].Problem, s.Nodes[1].ProblemKind = "WORDS", finding.StandsStill },
			[]string{"node 2 runs, but a Raft group makes no progress.* => check the disk and the CPU", "!does not vote"}},
		"one machine": {func(s *status.Cluster) {
			s.Safety.Fewest = 1
			s.Nodes = s.Nodes[:1]
		}, []string{"records: not replicated: .* no complete backup", "!AT RISK"}},
		"single replica": {func(s *status.Cluster) { s.Safety.Fewest = 1 },
			[]string{"AT RISK: partitions have only 1 replica", "!under-replicated"}},
		"cut link": {func(s *status.Cluster) { s.Nodes[1] = status.Node{ID: 2, Absence: &status.Absence{HeardBy: 3}} },
			[]string{"as node 1 sees it, which cannot count the replicas of node 2"}},
		"stopped broker": {func(s *status.Cluster) {
			s.Nodes[1].Broker = status.Broker{State: "down", Error: "connection refused", Fault: finding.BrokerDown}
		},
			[]string{"start Kafka there with its files"}},
		"another's certificate": {func(s *status.Cluster) { s.Nodes[1] = absentNode(2, transport.FaultCertificate) },
			[]string{"certificate is not accepted: REASON", "!lost-machine.md"}},
		"own setting": {func(s *status.Cluster) {
			s.Nodes[1] = absentNode(2, transport.FaultRefused)
			s.Nodes[2] = absentNode(3, transport.FaultRefused)
			s.Safety = safety.Report{Tolerates: -1}
		}, []string{"the problem is on node 1", "refused: REASON", "the other nodes serve the clients", "!lost-m"}},
		"own data_dir": {func(s *status.Cluster) {
			s.Nodes[0].Problem = "its data_dir is new; run `lockstep members replace 1`"
			s.Nodes[0].ProblemKind = finding.WrongDataDir
			s.Nodes[1] = absentNode(2, "")
			s.Safety = safety.Report{Tolerates: -1}
		}, []string{"records: unknown.*ask another node", "1 causes", "its data_dir is new.* => .*keep the broker's data"}},
		"broker's password": {func(s *status.Cluster) { s.Nodes[1].Broker = status.Broker{State: "down", Error: "SASL failed"} },
			[]string{"cannot use its broker: SASL failed"}},
		"wiped broker": {func(s *status.Cluster) { s.Nodes[1].Recovery = refilled },
			[]string{"node 2 is being filled: its replicas were empty.*--wait"}},
		"last copy on a node that is down": {func(s *status.Cluster) {
			s.Nodes[1].Recovery = refilled
			s.Nodes[2] = absentNode(3, transport.FaultNoResponse)
			s.Safety.Fewest = 0
			s.Safety.Partitions = []safety.UnderReplicated{{Topic: "t"}}
		}, []string{"records: AT RISK", "keep its disks", "all of t/0", "!lost-machine.md", "!--wait"}},
		"full disks": {func(s *status.Cluster) {
			s.Nodes[0].Disk = &diskspace.Report{Low: true}
			s.Nodes[2].Disk = s.Nodes[0].Disk
		}, []string{"1 causes", "nodes 1 and 3 are full.*full-disk.md"}},
		"refused producers": {func(s *status.Cluster) {
			s.Add(finding.New(finding.ProducersRefused, "producers are refused: 2 of 3 disks"))
		},
			[]string{"partly served: producers are refused", "1 causes", "add space.*full-disk.md"}},
		"a drain hides nothing": {func(s *status.Cluster) {
			s.Nodes[1].Drained = true
			s.Add(finding.New(finding.Drained, "node 2 is drained").WithNext("lockstep undrain 2 ends that"),
				finding.New(finding.CertificateExpired, "node 3: the certificate of raft.tls expired on 2020-01-01 00:00:00 UTC"))
		}, []string{"may affect clients", "expired on .* => renew it.*\n.*lockstep undrain 2"}},
		"only a symptom": {func(s *status.Cluster) { s.Add(finding.New(finding.NoLeader, "group 1 has no leader")) },
			[]string{"1 causes"}},
		"shared broker": {func(s *status.Cluster) {
			s.Add(finding.New(finding.SharedBroker, "nodes 1 and 2 have the same broker"))
		},
			[]string{"records: AT RISK"}},
		"unread catalog": {func(s *status.Cluster) {
			s.Safety.Current = false
			s.Add(finding.New(finding.ReplicaIncomplete, "node 1 has not caught up with Raft group 0"))
		}, []string{"records: unknown", "clients: unknown"}},
		"starting cluster": {func(s *status.Cluster) {
			s.Safety.Total = 0
			s.Groups[0].Leader = 0
		}, []string{"clients: NOT SERVED: no partition is online, and .* no coordinator"}},
		"no coordinator, but partitions are online": {func(s *status.Cluster) { s.Groups[0].Leader = 0 },
			[]string{"clients: partly served: .* no coordinator; 4 of 4"}},
		"unadopted topics": {func(s *status.Cluster) { s.Unadopted = 2 },
			[]string{"records: not all safe", "clients: partly served"}},
		"every data_dir is new": {func(s *status.Cluster) {
			s.Safety.Total = 0
			s.Add(finding.New(finding.EarlierCluster, "the broker of node 1 holds 2 topics of an earlier cluster"))
		}, []string{"records: not all safe", "clients: NOT SERVED", "=> if the nodes ran with another data_dir"}},
		"saved records on a node that is down": {func(s *status.Cluster) {
			s.Nodes[1] = absentNode(2, transport.FaultNoResponse)
			s.Nodes[1].Absence.StrayRecords = 6
		}, []string{"not all safe: .*only on node 2", "keep its disks", "!lost-machine.md"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := threeNodes()
			c.damage(&s)
			if s.Findings == nil {
				s.AddCauses()
			}
			summarizes(t, s, c.want...)
		})
	}
}
