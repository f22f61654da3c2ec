package nextsteps

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
)

var replaceWitness = []step{
	by("stop the witness, ", stop),
	run("run lockstep members replace 3 on another machine, "),
	by("and once that is accepted, start the witness with an empty data_dir and raft.join: true", startEmpty),
}

var restartReplaced = []step{
	by("stop the old node; ", stop),
	by("unless a new node 3 runs already, keep that data_dir, but move it aside, and any broker's data too; ", moveAside),
	by("then start the node with raft.join: true", startJoining),
}

const (
	ifUnmounted = "if its former data_dir is only unmounted, mount it and restart the node"
	ifLost      = "; if it is lost, and no other machine runs as node 3, "
	stopIt      = "stop the node, "
	replaceIt   = "run lockstep members replace 3, "
	moveIt      = "and once that is accepted, move its data_dir and any broker's data aside, "
	joinIt      = "and start it with raft.join: true"
)

var ofMembers = []scenario{
	{kind: finding.WrongDataDir, name: "unmounted", fault: loseDataDir, steps: []step{
		by(ifUnmounted, func(s *site) {
			s.machine().dataDir = s.DataDir(subject)
			restart(s)
		}),
		skip(ifLost + stopIt + replaceIt + moveIt + joinIt)}},

	{kind: finding.WrongDataDir, name: "lost", fault: loseDataDir, askItself: true, steps: []step{
		skip(ifUnmounted + ifLost), by(stopIt, stop), run(replaceIt), by(moveIt, moveAside), by(joinIt, startJoining)}},

	{kind: finding.WrongDataDir, name: "moved", only: onWitness, fault: moveDataDir,
		symptoms: []finding.Kind{finding.NotFollowing}, steps: replaceWitness},

	{kind: finding.NotVoting, name: "moved without its broker", only: onBroker, fault: func(s *site) {
		s.machine().brokerDown.Set(true)
		moveDataDir(s)
	}, steps: []step{
		by("start its broker with its files", func(s *site) { s.machine().brokerDown.Set(false) })}},

	{kind: finding.NotVoting, name: "replaced while it runs", fault: replace, askItself: true, steps: restartReplaced},

	{kind: finding.NodeAwaited, name: "the old node runs", fault: replace, steps: restartReplaced},

	{kind: finding.NodeAwaited, fault: func(s *site) {
		stop(s)
		replace(s)
	}, steps: []step{
		by("start the new node with an empty data_dir, a broker without data, and raft.join: true", startEmpty),
		skip("; " + advice.Firewall),
	}, witnessSteps: []step{
		by("start the new witness with an empty data_dir, node.witness: true and raft.join: true", startEmpty),
		skip("; " + advice.Firewall)}},

	{kind: finding.NodeJoining, only: onBroker, fault: func(s *site) {
		s.write("old")
		stop(s)
		replace(s)
		startEmpty(s)
		stallBroker(s)
	}, steps: waitForRepair(resumeBroker)},

	{kind: finding.NodeJoining, only: onWitness, fault: func(s *site) {
		s.write("old")
		stop(s)
		replace(s)
		stallWitness(s)
		startEmpty(s)
	}, steps: waitForRepair(endReport)},

	{kind: finding.TwoClusters, only: onBroker, fault: foundSecondCluster, steps: []step{
		skip("stop the clients, keep all disks, "),
		by("and choose which cluster to keep", func(s *site) { // the page's first case: the former disk was only not mounted
			s.machine().dataDir, s.machine().raft = s.DataDir(subject), nil
			restart(s)
		})}},

	{kind: finding.SingleBroker, only: besideWitness, fault: func(s *site) {
		_, err := s.Members[1].Cluster.RemoveNode(s.Ctx(), subject, false)
		s.must(err)
		s.Holds(s.Members[1], fsm.CatalogGroup, "the removal", func(g *fsm.Group) bool { return g.Catalog.Nodes[subject].State == fsm.NodeGone })
		stop(s)
	}, steps: []step{
		by("add a node with a broker", func(s *site) {
			s.execute("lockstep members add 3 --address HOST:PORT")
			startEmpty(s)
		})}},
}

func loseDataDir(s *site) {
	stop(s)
	moveAside(s)
	start(s)
}

// foundSecondCluster lets the subject start a cluster alone while the others are away.
func foundSecondCluster(s *site) {
	s.Stop(1, 2, subject)
	moveAside(s)
	s.machine().raft = func(c *raftnode.Config) { c.Bootstrap.Founders = []int32{subject} }
	start(s)
	s.Until("a second catalog", func() bool { return s.member().Node.FeatureLevel() > 0 })
	s.Create(s.member(), "younger", 1)
	s.Start(1, 2)
}

func replace(s *site) { s.execute("lockstep members replace 3") }

// Both brokers have everything and serve, whatever is wrong with the witness.
func TestWitnessWithoutAVoteHidesNoVerdict(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, onWitness, nil)
		s.write("before")
		moveDataDir(s)

		s.await(1, "the witness's fault, safe records and served clients", func(st status.Cluster) bool {
			summary := st.Summary()
			return slices.ContainsFunc(summary.Findings, func(f finding.Finding) bool { return f.Kind == finding.WrongDataDir }) &&
				strings.HasPrefix(summary.Records.String(), "safe") && strings.HasPrefix(summary.Clients.String(), "served")
		})
	})
}
