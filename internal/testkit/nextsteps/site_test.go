package nextsteps

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// subject is the node that has the fault.
const subject int32 = 3

// site is a cluster with a topic t of three partitions, and what an operator can change on its machines.
type site struct {
	*clustertest.Rig
	topic    *proxy.Topic
	machines map[int32]*machine

	isCut bool
	// repairNetwork and endStall are set by the faults that they end.
	repairNetwork, endStall func()
}

// machine has a node's settings, which it reads at its start, and its surroundings, which it sees at once.
type machine struct {
	dataDir string
	raft    func(*raftnode.Config)
	parts   func(*clustertest.Config)

	clockOffset watch.Value[time.Duration]
	slowDisk    watch.Value[slowDisk]
	reports     watch.Value[func(*announce.Announcement)] // of the components that the rig lacks
	brokerDown  watch.Value[bool]                         // as the node's check of data_dir finds it
}

// slowDisk is the pace of the disk that holds a directory.
type slowDisk struct {
	dir  string
	pace diskguard.Pace
}

func newSite(t *testing.T, l layout, settings func(*site)) *site {
	s := &site{machines: make(map[int32]*machine)}
	s.Rig = clustertest.NewRig(t, s.configureParts)
	s.EditNode = s.configureRaft
	s.Witness = map[layout]int32{onWitness: subject, besideWitness: 2}[l]
	for id := range s.Peers {
		s.machines[id] = &machine{dataDir: s.DataDir(id)}
	}
	if settings != nil {
		settings(s)
	}

	s.Start(1, 2, 3)
	s.awaitHealth()
	s.topic = s.Create(s.Members[1], "t", clustertest.Groups)
	s.awaitHealth()
	return s
}

func (s *site) configureRaft(c *raftnode.Config) {
	m := s.machines[c.NodeID]
	c.DataDir = m.dataDir
	if !c.Self.Witness {
		c.Broker = confirmingBroker{&m.brokerDown}
	}
	if m.raft != nil {
		m.raft(c)
	}
}

func (s *site) configureParts(c *clustertest.Config) {
	m := s.machines[c.Self]
	dataDir := m.dataDir
	c.RebalanceDelay = time.Second
	c.Machine.Clock = func() time.Time { return time.Now().Add(m.clockOffset.Get()).Round(0) }
	c.Machine.DiskPace = func() (pace diskguard.Pace) {
		if slow := m.slowDisk.Get(); slow.dir == dataDir {
			pace = slow.pace
		}
		return pace
	}
	c.Machine.Reports = func(a *announce.Announcement) {
		if !a.IsWitness() {
			a.Exchange = new(false)
		}
		if report := m.reports.Get(); report != nil {
			report(a)
		}
	}
	if m.parts != nil {
		m.parts(c)
	}
}

// confirmingBroker has no records that a Raft log lacks.
type confirmingBroker struct{ down *watch.Value[bool] }

func (b confirmingBroker) WaitUp(ctx context.Context) error { return ctx.Err() }

func (b confirmingBroker) Ahead(context.Context, []*fsm.Group, bool) (string, error) {
	if b.down.Get() {
		return "", os.ErrDeadlineExceeded
	}
	return "", nil
}

func (confirmingBroker) Objection(context.Context, bool) (string, error) { return "", nil }

func (s *site) machine() *machine { return s.machines[subject] }

func (s *site) member() *clustertest.Member { return s.Members[subject] }

func (s *site) pass(d time.Duration) { watch.Pause(s.T.Context(), d) }

func (s *site) must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

// await waits for a node's status as the command would show it.
func (s *site) await(id int32, what string, ok func(status.Cluster) bool) {
	s.T.Helper()
	for end := time.Now().Add(2 * time.Minute); ; s.pass(100 * time.Millisecond) {
		st := s.Members[id].Cluster.Status()
		if ok(st) {
			return
		}
		if time.Now().After(end) {
			var all strings.Builder
			for _, f := range st.Findings {
				fmt.Fprintf(&all, "\n%s (explained by %q): %s => %s", f.Kind, f.ExplainedBy, f.What, f.Next)
			}
			s.T.Fatalf("node %d does not show %s, but:%s", id, what, &all)
		}
	}
}

func (s *site) awaitHealth() {
	s.T.Helper()
	for id := range s.Members {
		s.await(id, "health", func(st status.Cluster) bool {
			return st.Healthy && len(st.Nodes) == len(s.Members) && st.Safety.Current && st.FeatureLevel == fsm.FeatureLevel && st.NotReady == 0
		})
	}
}

func stop(s *site) { s.Stop(subject) }

func start(s *site) { s.Start(subject) }

func restart(s *site) {
	stop(s)
	start(s)
}

// moveAside leaves the node with an empty data_dir on another disk. The fake broker is empty after each start.
func moveAside(s *site) { s.machine().dataDir += ".new" }

// startEmpty starts the node as one that joins.
func startEmpty(s *site) {
	moveAside(s)
	startJoining(s)
}

func startJoining(s *site) {
	s.machine().raft = func(c *raftnode.Config) { c.Join = true }
	start(s)
}

// moveDataDir follows docs/operating/move-data-dir.md for a node with a broker.
func moveDataDir(s *site) {
	stop(s)
	old := s.machine().dataDir
	moveAside(s)
	s.must(os.CopyFS(s.machine().dataDir, os.DirFS(old)))
	start(s)
}

func (s *site) setBroker(id int32, r announce.BrokerReport) {
	r.Since = time.Now()
	s.Members[id].Broker.Set(r)
}

func startBroker(s *site) { s.setBroker(subject, announce.BrokerReport{Up: true}) }

// report makes the subject announce something until endReport.
func (s *site) report(add func(*announce.Announcement)) { s.machine().reports.Set(add) }

func endReport(s *site) { s.report(nil) }

// write commits a record in every Raft group.
func (s *site) write(value string) {
	for p := range int32(clustertest.Groups) {
		group := clustertest.TopicGroup(s.topic, p)
		s.Until("a record is committed", func() bool {
			command := fsm.AppendCommand(fsm.TP{Topic: s.topic.ID, Partition: p}, clustertest.Batch(-1, -1, value))
			got, err := s.LeaderOf(group).Node.Group(group).ProposeAndWait(s.Ctx(), command)
			return err == nil && got.Verdict == fsm.Appended
		})
	}
}

// trouble gives partition 0 a state on a node's broker. The empty state ends that.
func (s *site) trouble(id int32, state replicastate.State, reason string) {
	a, group := s.Members[id].Applier, clustertest.TopicGroup(s.topic, 0)
	a.Edit(func() {
		a.Trouble[group] = nil
		if state != replicastate.Ready {
			a.Trouble[group] = []apply.PartitionStatus{{Topic: "t", TopicID: s.topic.ID, State: state, Reason: reason, Since: time.Now()}}
		}
	})
}

// quarantine damages partition 0 on the subject's broker. The other brokers are intact. A rebuild repairs it, unless refuse, which
// may be nil, returns an error.
func (s *site) quarantine(reason string, refuse func(force bool) error) {
	for _, m := range s.Members {
		m.Applier.Edit(func() {
			for p := range int32(clustertest.Groups) {
				m.Applier.Proofs = append(m.Applier.Proofs, repair.PartitionProof{Partition: p, Ready: true})
			}
		})
	}

	s.trouble(subject, replicastate.Quarantined, reason)
	a, group := s.member().Applier, clustertest.TopicGroup(s.topic, 0)
	a.Edit(func() {
		a.Damage = []apply.Damage{{Topic: s.topic.ID, Name: "t", Partitions: a.Trouble[group]}}
		a.OnRebuild = func(uint64) error {
			if refuse != nil {
				if err := refuse(a.Rebuilt[len(a.Rebuilt)-1]); err != nil {
					return err
				}
			}
			a.Damage, a.Trouble[group] = nil, nil
			return nil
		}
	})
}

// commands are what the operator can type. Each gets the groups of its pattern.
var commands = map[string]func(s *site, args []string) error{
	`members replace (\d+)`: func(s *site, args []string) error {
		_, err := s.Members[1].Cluster.RemoveNode(s.Ctx(), nodeID(args[1]), true)
		return err
	},
	`members add (\d+)( --witness)? --address HOST:PORT`: func(s *site, args []string) error {
		id := nodeID(args[1])
		if args[2] != "" {
			return s.Members[1].Cluster.AddWitness(s.Ctx(), id, s.Peers[id])
		}
		return s.Members[1].Cluster.AddNode(s.Ctx(), id, s.Peers[id])
	},
	`undrain (\d+)`: func(s *site, args []string) error {
		_, err := s.Members[1].Cluster.Drain(s.Ctx(), nodeID(args[1]), false)
		return err
	},
	`rebuild (\S+)( --force)? on that node's machine`: func(s *site, args []string) error {
		return s.member().Cluster.Rebuild(args[1], rebuild.Options{Force: args[2] != ""})
	},
	`status --wait`: func(s *site, _ []string) error {
		s.awaitHealth()
		return nil
	},
	`adopt(, which lists them)?$`: func(s *site, _ []string) error {
		listed, err := s.Members[1].Cluster.Foreign(s.Ctx())
		for i := 0; err == nil && i < len(listed.Topics); i++ {
			_, err = s.Members[1].Cluster.Adopt(s.Ctx(), adopt.AdoptRequest{Topic: listed.Topics[i].Name})
		}
		return err
	},
}

func nodeID(digits string) int32 {
	id, _ := strconv.Atoi(digits) // the pattern has matched
	return int32(id)
}

// execute runs the command in a clause. It repeats a command that is refused, as during an election.
func (s *site) execute(clause string) {
	s.T.Helper()
	for pattern, command := range commands {
		if args := regexp.MustCompile("lockstep " + pattern).FindStringSubmatch(clause); args != nil {
			var err error
			if !s.Poll(func() bool { err = command(s, args); return err == nil }) {
				s.T.Fatalf("%s: %v", args[0], err)
			}
			return
		}
	}
	s.T.Fatalf("%q has no command that this test knows", clause)
}
