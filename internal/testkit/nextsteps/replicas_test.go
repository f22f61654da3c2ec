package nextsteps

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/clustertest"
)

// waitForRepair is the step of a repair that runs by itself. progress plays the broker's part meanwhile.
func waitForRepair(progress func(*site)) []step {
	return []step{by("do not stop another node, and ", progress), run("wait with lockstep status --wait 24h")}
}

const (
	rebuildIt   = "run lockstep rebuild t on that node's machine"
	forceIt     = "run lockstep rebuild t --force on that node's machine"
	whichSaves  = ", which first saves the records that only its broker has"
	ifNoGain    = "; if the lag does not shrink, check the broker's disk and Kafka's log"
	bringItBack = "bring that broker up to date"
)

var ofReplicas = []scenario{
	{kind: finding.BrokerDown, only: onBroker, fault: breakBroker(finding.BrokerDown, "connection refused"),
		steps: []step{
			by("start Kafka there with its files, and the node writes the missing records", startBroker),
			skip("; if Kafka is already running or does not start, run sudo lockstep doctor on that machine, which checks its server.properties and broker.bootstrap_server")}},

	{kind: finding.BrokerHangs, only: onBroker, fault: breakBroker(finding.BrokerHangs, "i/o timeout"), steps: []step{
		skip("check that machine's load and disk, and Kafka's log; "),
		by("if Kafka hangs, restart it with its files", startBroker)}},

	{kind: finding.BrokerUnusable, only: onBroker, fault: breakBroker(finding.BrokerUnusable, "refused"+advice.Next+"check username and password in broker.sasl"),
		steps: []step{by("check username and password in broker.sasl", restart)}},

	{kind: finding.BrokerStuck, only: onBroker, fault: func(s *site) { s.trouble(subject, replicastate.Opening, "create the topic: timeout") }, steps: []step{
		skip("read Kafka's log on that machine, and fix the error that the broker reports; "),
		by("if the broker hangs, restart it with its files", endTrouble)}},

	// TestRefusedBatchIsKeptUntilTheCauseIsRemoved of package slips does this step with whole nodes, and finds every record.
	{kind: finding.BatchRefused, only: onBroker, fault: refuseCertainBatch, steps: acceptCertainBatch},

	{kind: finding.BatchRefused, only: besideWitness, fault: refuseCertainBatch, steps: acceptCertainBatch},

	{kind: finding.SharedBroker, only: onBroker, fault: func(s *site) { bind(s, "one", 1, subject) }, steps: []step{
		by("give each node a broker of its own (broker.bootstrap_server)", func(s *site) { bind(s, "another", subject) })}},

	{kind: finding.BadReplica, name: "manual rebuild", only: onBroker, fault: func(s *site) { s.quarantine("corrupt: a wrong checksum", nil) },
		steps: []step{run(rebuildIt), skip(whichSaves)}},

	{kind: finding.BadReplica, name: "manual rebuild", only: besideWitness, fault: func(s *site) { s.quarantine("corrupt: a wrong checksum", nil) },
		steps: []step{run(rebuildIt), skip(whichSaves)}},

	{kind: finding.BadReplica, name: "one other replica", only: onBroker, settings: rebuildAutomatically, fault: func(s *site) {
		s.quarantine("corrupt: a wrong checksum", nil)
		a := s.Members[2].Applier
		a.Edit(func() {
			a.Proofs[0].Ready, a.Proofs[0].Reason = false, "it is wrong too"+advice.Next+"run lockstep on node 2"
		})
	}, steps: []step{
		skip("keep that broker's data, and run lockstep verify; only if another node has a correct replica, "), run(forceIt), skip(whichSaves)}},

	{kind: finding.BadReplica, name: "the broker keeps offsets", only: onBroker, settings: rebuildAutomatically, fault: func(s *site) {
		broker := s.member().Broker
		since := broker.Get().Since
		s.quarantine("corrupt: a wrong checksum", func(bool) error {
			if broker.Get().Since.Equal(since) {
				return fmt.Errorf("create the topic: it keeps the offsets%s", advice.Next+"restart the broker")
			}
			return nil
		})
	}, steps: []step{by("restart the broker", startBroker)}},

	{kind: finding.DirectWrite, only: onBroker, fault: func(s *site) { s.quarantine("too-long: by 6 records", nil) }, steps: []step{
		skip("point every application at the nodes; "), run(rebuildIt), skip(whichSaves)}},

	{kind: finding.DirectWrite, name: "from before this data_dir", only: onBroker, settings: rebuildAutomatically, fault: func(s *site) {
		step := advice.Next + advice.Rebuild("t", "--force")
		s.quarantine(`foreign-write: the broker already has a topic "t"`+step, func(force bool) error {
			if !force {
				return fmt.Errorf("%w%s", topics.ErrNotOurs, step)
			}
			return nil
		})
	}, steps: []step{run(forceIt), skip(whichSaves)}},

	{kind: finding.Copying, only: onBroker, fault: func(s *site) {
		s.trouble(subject, replicastate.Copying, "")
		s.report(func(a *announce.Announcement) { a.Recovery = &announce.RecoveryReport{Copy: new(announce.CopyReport)} })
	}, steps: waitForRepair(func(s *site) {
		endTrouble(s)
		endReport(s)
	})},

	// The lane has closed its connection for a repair, and has waited for its turn for an hour.
	{kind: finding.CatchingUp, only: onBroker, fault: func(s *site) {
		s.trouble(subject, replicastate.Connecting, "the topic is being created again on the broker")
		long, a := time.Now().Add(-time.Hour), s.member().Applier
		s.member().Broker.Set(announce.BrokerReport{Up: true, Since: long})
		a.Edit(func() {
			p := &a.Trouble[clustertest.TopicGroup(s.topic, 0)][0]
			p.Since, p.Attempt = long, apply.Attempt{At: long, ForRepair: true}
		})
	}, symptoms: []finding.Kind{finding.ReplicaIncomplete}, steps: append(waitForRepair(endTrouble), skip(ifNoGain))},

	{kind: finding.BrokerSlow, only: onBroker, symptoms: []finding.Kind{finding.Lagging}, fault: func(s *site) {
		stallBroker(s)
		s.write("late")
	}, steps: []step{by("check its disk, its CPU and Kafka's log", resumeBroker)}},

	{kind: finding.NoCompleteReplica, only: onBroker, fault: func(s *site) {
		for id := range s.Members {
			s.setBroker(id, announce.BrokerReport{Fault: finding.BrokerDown})
		}
	}, steps: []step{
		skip("keep every disk, and "),
		by("start all nodes and brokers with their files", func(s *site) {
			for id := range s.Members {
				s.setBroker(id, announce.BrokerReport{Up: true})
			}
		})}},

	{kind: finding.NodeDown, name: "and excused", only: besideWitness, symptoms: []finding.Kind{finding.OneCopy}, fault: func(s *site) {
		stop(s)
		s.write("while it is away")
		s.Excuse(subject)
	}, steps: []step{
		by("start Lockstep on that machine", startAndFlush),
		skip(", and read its log if it fails; " + advice.Firewall + "; replace it only if the machine or its disk is lost")}},

	{kind: finding.LogGrowing, only: besideWitness, fault: func(s *site) {
		flush(s)
		stop(s)
		s.write("while it is away")
	}, steps: []step{by(bringItBack, startAndFlush)}},

	{kind: finding.Unadopted, only: onBroker, settings: withOldTopic(anyHash), fault: func(*site) {}, steps: []step{
		run("run lockstep adopt, which lists them")}},

	{kind: finding.EarlierCluster, only: onBroker, settings: withOldTopic(anyHash), fault: func(s *site) {
		withOldTopic(hashOfLockstep)(s)
		restart(s)
	}, steps: []step{
		skip("if the nodes ran with another data_dir before, stop them all and correct data_dir; "),
		run("otherwise adopt the topics with lockstep adopt")}},

	{kind: finding.TakingOver, only: onBroker, fault: func(s *site) {
		s.Stop(1, 2, subject)
		withOldTopic(anyHash)(s)
		for _, m := range s.machines {
			m.dataDir += ".new"
		}
		s.Start(1, 2, subject)
		s.setBroker(subject, announce.BrokerReport{Fault: finding.BrokerDown})
	}, steps: []step{
		by("start every node with its broker, and wait", startBroker),
		skip("; lockstep adopt lists what is left, and why")}},
}

// The hash of a topic's content tells clustertest.ForeignBroker who wrote it.
const anyHash, hashOfLockstep = 77, 99

// withOldTopic lets the nodes list their brokers' topics, and gives the subject's broker one from before the cluster.
func withOldTopic(hash uint64) func(*site) {
	return func(s *site) {
		for id, m := range s.machines {
			broker := new(clustertest.ForeignBroker)
			if id == subject {
				broker.Put("old", 5, hash)
			}
			m.parts = func(c *clustertest.Config) { c.Auto.Foreign = broker }
		}
	}
}

func breakBroker(fault finding.Kind, reason string) func(*site) {
	return func(s *site) { s.setBroker(subject, announce.BrokerReport{Fault: fault, Error: reason}) }
}

func endTrouble(s *site) { s.trouble(subject, replicastate.Ready, "") }

// refuseCertainBatch lets every broker refuse the first batch of partition 0. The fake appliers would vote to truncate it.
func refuseCertainBatch(s *site) {
	s.write("acknowledged")
	refusal := apply.Refusal{Group: clustertest.TopicGroup(s.topic, 0), TP: fsm.TP{Topic: s.topic.ID}, Topic: "t", Code: kerr.InvalidRecord.Code, Certain: true}
	s.LeaderOf(refusal.Group).Node.Group(refusal.Group).Read(func(g *fsm.Group) { refusal.Index = g.Index })
	for id, m := range s.Members {
		if id == s.Witness {
			continue
		}
		s.trouble(id, replicastate.Refused, refusal.String())
		m.Applier.Edit(func() {
			m.Applier.Trouble[refusal.Group][0].BatchKept = true
			m.Applier.Refused = clustertest.FakeRefusals{Refused: []apply.Refusal{refusal}, BatchIs: apply.BatchRefused}
		})
	}
}

var acceptCertainBatch = []step{
	by("find the cause in Kafka's log on those machines, and remove it on every broker", repairEachBroker),
	skip("; the nodes try again every 5 s"),
}

// repairEachBroker takes its time for each, as a restart would. No replica may be quarantined meanwhile, and the batch must stay.
func repairEachBroker(s *site) {
	for id, m := range s.Members {
		if id == s.Witness {
			continue
		}
		s.pass(15 * time.Second)
		s.trouble(id, replicastate.Ready, "")
		m.Applier.Edit(func() {
			if quarantined := m.Applier.Refused.Guilty; len(quarantined) > 0 {
				s.T.Errorf("node %d has quarantined its replica: %s", id, quarantined[0])
			}
			m.Applier.Refused = clustertest.FakeRefusals{BatchIs: apply.BatchPresent}
		})
		s.HoldsPartition(m, clustertest.TopicGroup(s.topic, 0), fsm.TP{Topic: s.topic.ID}, "the batch", func(p *fsm.Partition) bool { return p.NextOffset == 1 })
	}
}

func rebuildAutomatically(s *site) {
	s.machine().parts = func(c *clustertest.Config) { c.Auto.AutoRebuild = true }
}

// bind gives topic t an id on the brokers of some nodes.
func bind(s *site, uuid string, ids ...int32) {
	for _, id := range ids {
		a := s.Members[id].Applier
		a.Edit(func() { a.Bound = []topics.Bound{{ID: s.topic.ID, Name: "t", UUID: uuid}} })
	}
}

// stallBroker makes the subject's broker take no more records.
func stallBroker(s *site) {
	m := s.member()
	at := make(map[uint32]uint64)
	for _, g := range m.Node.Groups() {
		at[g.ID] = g.Log().Applied().Get()
	}
	m.Applier.Edit(func() { m.Applier.Stuck = at })
}

func resumeBroker(s *site) {
	a := s.member().Applier
	a.Edit(func() { a.Stuck = nil })
}

// flush plays the brokers' writes to their disks.
func flush(s *site) {
	s.Settle()
	for id, m := range s.Members {
		if id != s.Witness {
			m.Checkpoint()
			m.Applier.Edit(func() { m.Applier.Durable = 1 << 40 })
		}
	}
	s.Settle()
}

func startAndFlush(s *site) {
	start(s)
	for range 5 {
		flush(s)
	}
}
