package nextsteps

import (
	"io"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/simnet"
)

var ofNodes = []scenario{
	{kind: finding.NodeDown, fault: stop, symptoms: []finding.Kind{finding.NodeUnavailable}, steps: []step{
		by("start Lockstep on that machine", start),
		skip(", and read its log if it fails; " + advice.Firewall + "; replace it only if the machine or its disk is lost")}},

	{kind: finding.NoMajority, fault: func(s *site) { s.Stop(2, subject) },
		symptoms: []finding.Kind{finding.NoLeader, finding.PartitionsOffline}, steps: []step{
			skip("run lockstep status on those machines, and "),
			by("start the nodes that are down", func(s *site) { s.Start(2, subject) }),
			skip("; recover only if their disks are permanently lost")}},

	{kind: finding.NodeStopping, fault: func(s *site) { s.member().Cluster.AnnounceStop() }, steps: []step{
		by("start it again when it has stopped", restart)}},

	{kind: finding.NodeSilent, fault: func(s *site) { s.cut(1, 2) }, steps: []step{
		by("run lockstep status again in a few seconds", repairNetwork)}}, // the delay has passed by then

	{kind: finding.LinkCut, fault: func(s *site) { s.cut(1) }, steps: []step{
		by("check the network and firewalls between nodes 1 and 3", repairNetwork)}},

	{kind: finding.LinkCut, name: "seen by the third node", fault: func(s *site) { s.cut(2) }, steps: []step{
		by("check the routes and firewalls of both machines: each must reach the other's Raft port", repairNetwork)}},

	{kind: finding.HandshakeRefused, fault: func(s *site) {
		stop(s)
		s.machine().dataDir += ".of-other"
		s.machine().raft = func(c *raftnode.Config) { c.ClusterID = "other" }
		start(s)
	}, steps: []step{
		by("correct the setting on the node that differs from the others", func(s *site) { s.machine().raft, s.machine().dataDir = nil, s.DataDir(subject) }),
		by(", and restart it", restart)}},

	{kind: finding.WrongAddress, only: onBroker, fault: func(s *site) {
		s.Clients = map[int32]string{subject: "localhost:9093"}
		restart(s)
	}, steps: []step{
		by("give each node its own address in advertised_listeners", func(s *site) { s.Clients = nil }),
		by(", and restart the one that you change", restart)}},

	{kind: finding.StandsStill, only: onBroker, fault: stallRaft, steps: []step{
		by("check the disk and the CPU of that node", func(s *site) { s.endStall() }),
		skip("; if the stall persists, run lockstep bundle and restart the node")}},

	{kind: finding.ClockWrong, fault: func(s *site) { s.machine().clockOffset.Set(24 * time.Hour) }, steps: []step{
		by("set the clock", func(s *site) { s.machine().clockOffset.Set(0) })}},

	{kind: finding.SettingsDiffer, fault: func(s *site) {
		for id, value := range map[int32]string{1: "auto", subject: "manual"} {
			s.machines[id].reports.Set(func(a *announce.Announcement) { a.Settings = "recovery.rebuild=" + value })
		}
	}, steps: []step{
		by("give every node the same value", func(s *site) { s.report(s.machines[1].reports.Get()) }),
		by(", and restart them one at a time", restart)}},

	{kind: finding.LookupsFail, fault: func(s *site) { s.Net.SetLookups(simnet.LookupsFail) }, steps: []step{
		by("repair DNS for that machine", func(s *site) { s.Net.SetLookups(simnet.LookupsWork) }),
		skip(", or put the names into its /etc/hosts; do not restart any node until then")}},

	{kind: finding.KeepsFailing, only: onBroker, fault: crashWhileLeading, steps: []step{
		skip("check that machine, its network and its broker; the other nodes log the reason for each change of leader")}}, // the crashes have ended

	{kind: finding.Lagging, only: onWitness, fault: func(s *site) {
		stallWitness(s)
		for range fitness.FarBehind + 1 {
			s.write("more")
		}
	}, steps: []step{
		skip("do not stop another node; "),
		by("if the lag does not shrink, check that machine's disk, CPU and network", endReport)}},

	{kind: finding.Drained, only: onBroker, fault: drain, steps: []step{
		run("when its maintenance is over, run lockstep undrain 3")}},

	{kind: finding.Diverged, fault: diverge, steps: []step{
		skip("keep every disk, and "),
		by("start or upgrade the other voters, so that a majority decides", func(s *site) { s.Start(2) }),
		skip("; if no majority can, you must choose which node is right")}},

	{kind: finding.TopicChangeWaits, fault: deleteOnTheLeaderAlone, steps: []step{
		by("start the nodes that are down", func(s *site) { s.Start(2) }),
		skip(", and resolve the other findings about the nodes that have not confirmed it")}}, // the majority repairs node 1
}

// cut loses everything between the subject and other nodes.
func (s *site) cut(others ...int32) {
	s.isCut = true
	for _, id := range others {
		s.Net.Cut(subject, id, 1)
		s.Net.Cut(id, subject, 1)
	}
	s.repairNetwork = func() {
		for _, id := range others {
			s.Net.Cut(subject, id, -1)
			s.Net.Cut(id, subject, -1)
		}
	}
}

func repairNetwork(s *site) { s.repairNetwork() }

// stallRaft blocks the main loop of a Raft group, which reads a snapshot itself.
func stallRaft(s *site) {
	g := s.member().Node.Group(2)
	s.Until("the subject leads", func() bool { return g.Leading.Get() != nil })
	snapshot, end := io.Pipe()
	s.endStall = func() { _ = end.CloseWithError(io.ErrClosedPipe) }
	s.T.Cleanup(s.endStall)
	go func() { _ = g.Raft().Restore(&raft.SnapshotMeta{Version: 1}, snapshot, 0) }() // it fails by design
}

func crashWhileLeading(s *site) {
	for range 4 {
		s.Until("the subject leads", func() bool { return s.member().Node.Group(2).Leading.Get() != nil })
		s.pass(time.Second)
		stop(s)
		s.pass(3 * time.Second)
		start(s)
	}
}

// stallWitness makes the subject report that it has applied nothing.
func stallWitness(s *site) {
	s.report(func(a *announce.Announcement) {
		for i := range a.Groups {
			a.Groups[i].AppliedIndex, a.Groups[i].BrokerIndex = 0, 0
		}
	})
}

func drain(s *site) {
	_, err := s.Members[1].Cluster.Drain(s.Ctx(), subject, true)
	s.must(err)
}

// diverge changes the subject's state while only one other voter runs.
func diverge(s *site) {
	s.write("first")
	s.Stop(2)
	s.write("second")
	s.Settle()

	g := s.member().Node.Group(1)
	g.Read(func(state *fsm.Group) { state.Partitions[fsm.TP{Topic: s.topic.ID, Partition: 1}].Hash++ })
	s.write("third")
}

// deleteOnTheLeaderAlone makes the catalog of its leader, node 1, differ from the subject's while node 2 is down.
func deleteOnTheLeaderAlone(s *site) {
	s.Stop(2)
	s.write("first")
	s.Settle()

	s.Members[1].Node.Catalog().Read(func(state *fsm.Group) {
		deleting := *state.Catalog.Topics[s.topic.ID]
		deleting.State = fsm.TopicDeleting
		state.Catalog.PutTopic(&deleting)
	})
	if err := s.Members[1].Node.Catalog().Advance(s.Ctx()); err != nil {
		s.T.Fatal(err)
	}
}
