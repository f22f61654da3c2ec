package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply/topics"
)

func (s *Cluster) addProblems(n *Node) {
	switch {
	case n.Membership == string(fsm.NodeAwaited) && !n.inOtherCluster():
		s.Problems = append(s.Problems, "node "+itoa(n.ID)+" has not joined yet: start it with an empty data_dir")
	case n.Problem != "":
		s.Problems = append(s.Problems, "node "+itoa(n.ID)+": "+n.Problem)
	case !n.Alive:
		s.Problems = append(s.Problems, "node "+itoa(n.ID)+" is unreachable")
	case n.State == NodeStopping:
		s.Problems = append(s.Problems, "node "+itoa(n.ID)+" is stopping")
	case n.Broker.State != "up" && !n.Witness:
		s.Problems = append(s.Problems, "the broker of node "+itoa(n.ID)+" is down: "+n.Broker.Error)
	}
	if n.Drained {
		s.Warnings = append(s.Warnings, "node "+itoa(n.ID)+" is drained, and leads only if no other node can: lockstep undrain "+itoa(n.ID)+" ends that")
	}
}

// addFindings adds the problems and warnings in a node's announcement. a is nil if the node is unreachable.
func (s *Cluster) addFindings(a *monitor.Announcement) {
	if a == nil {
		return
	}

	// A node that has lost its data_dir takes the topics of its own cluster for those of an earlier one.
	if len(a.FormerTopics) > 0 && !asksForReplacement(a.Problem) {
		s.Problems = append(s.Problems, formerTopicsProblem(a.Node, a.FormerTopics))
	}
	for _, p := range a.Findings.Problems {
		s.Problems = append(s.Problems, "node "+itoa(a.Node)+": "+p)
	}
	for _, p := range a.Findings.Limits {
		s.Limits = append(s.Limits, "node "+itoa(a.Node)+": "+p)
	}
	for _, w := range a.Findings.Warnings {
		s.Warnings = append(s.Warnings, "node "+itoa(a.Node)+": "+w)
	}
}

// formerTopicsProblem describes the topics of a node's broker that an earlier cluster wrote.
// A node with a lost or wrong data_dir begins a new cluster beside them.
func formerTopicsProblem(node int32, names []string) string {
	return fmt.Sprintf("the broker of node %d holds %d topics "+earlierCluster+" and this one does not know (%s): if the nodes ran with another data_dir before, stop them all and correct data_dir; otherwise adopt the topics with lockstep adopt",
		node, len(names), names[0])
}

func (s *Cluster) addGroupProblems(g *Group) {
	if g.Leader == 0 {
		s.Problems = append(s.Problems, "group "+itoa(int32(g.Group))+" has no leader"+g.witnessLeads())
	}
	for _, m := range g.Members {
		for _, q := range m.Quarantined {
			s.Problems = append(s.Problems, "node "+itoa(m.Node)+" quarantines "+q)
		}
		if m.stuck != "" {
			s.Problems = append(s.Problems, "node "+itoa(m.Node)+" "+cannotOpen+" "+m.stuck)
		}
		if g.Leader > 0 && m.Role != "leader" && m.Role != "follower" {
			s.Problems = append(s.Problems, "node "+itoa(m.Node)+" does not follow Raft group "+itoa(int32(g.Group))+": its role is "+m.Role)
		}
		if p := m.lagProblem(g.Group); p != "" {
			s.Problems = append(s.Problems, p)
		}
	}
}

// lagProblem describes a member whose broker is slow or far behind; empty if it is neither.
func (r *Replica) lagProblem(group uint32) string {
	switch {
	case r.Witness && r.overdue:
		return fmt.Sprintf("the witness, node %d, lags in Raft group %d: check its disk and its network", r.Node, group)
	case r.Slow:
		return fmt.Sprintf("the broker of node %d is slow: it lags in Raft group %d by %.1f s; check its disk, its CPU and its log", r.Node, group, r.recentLag.Seconds())
	case r.overdue && r.copying != "":
		return fmt.Sprintf("the broker of node %d lags in Raft group %d: %s", r.Node, group, r.copying)
	case r.overdue:
		return fmt.Sprintf("the broker of node %d lags in Raft group %d%s", r.Node, group, r.TimeLeft())
	}
	return ""
}

// fullLogProblem describes a node with a full Raft log, and says whether producers wait for it.
// It is empty if all its logs have room. a is nil if the node is silent.
func fullLogProblem(a *monitor.Announcement, announced map[int32]*monitor.Announcement) string {
	if a == nil {
		return ""
	}
	var full, leads, needed bool
	var copying string
	for i := range a.Groups {
		rep := &a.Groups[i]
		if r := a.Room(rep.Group); r == nil || r.Bytes >= 0 {
			continue
		}
		_, leader := monitor.AnnouncedLeader(rep.Group, announced)
		copying = cmp.Or(copying, copyCause(a, rep.Group))
		full, leads = true, leads || rep.Leading
		needed = needed || leader != nil && slices.Contains(leader.Log.FullFollowers, a.Node)
	}
	const cause = "its raft log has reached raft.log_limit_bytes and the data is not yet durable on its broker"
	switch {
	case copying != "" && (needed || leads):
		return fmt.Sprintf("node %d "+slowsProducers+": %s; %s", a.Node, cause, copying)
	case needed:
		return fmt.Sprintf("node %d "+slowsProducers+": %s; there is no majority without it: bring back its broker, or the nodes that are away", a.Node, cause)
	case leads:
		return fmt.Sprintf("node %d "+slowsProducers+": %s", a.Node, cause)
	case full:
		return fmt.Sprintf("node %d: %s; producers are not slowed, so the log grows until a majority of the other brokers has the data: check its broker and theirs", a.Node, cause)
	}
	return ""
}

// addRecovery reports a node that fails to fsync its broker's logs.
func (s *Cluster) addRecovery(id int32, r *monitor.RecoveryReport) {
	if r == nil {
		return
	}
	if r.Unflushed {
		s.Problems = append(s.Problems, "node "+itoa(id)+" cannot flush its broker's log directories, and trusts what is old enough: see its log")
	}
}

// addLevelProblem says why consumer groups have no coordinator yet.
func (s *Cluster) addLevelProblem(n *raftnode.Node, nodes map[int32]*fsm.CatalogNode, announced map[int32]*monitor.Announcement) {
	if s.FeatureLevel >= fsm.CoordinatorLevel {
		return
	}
	problem := "this build serves no consumer groups until the cluster has feature level " + itoa(fsm.CoordinatorLevel)
	if level, why := monitor.CommonFeatureLevel(n, nodes, announced); level < fsm.CoordinatorLevel {
		problem += ": " + why + "; the level rises by itself once a majority is up, and every node that is up runs this build"
	}
	s.Problems = append(s.Problems, problem)
}

// brokenLinks describes pairs of running nodes in which one gets no announcements from the other.
func brokenLinks(announced map[int32]*monitor.Announcement, self int32) (problems []string) {
	ids := slices.Sorted(maps.Keys(announced))
	for _, id := range ids {
		for _, other := range ids {
			if id != self && announced[id].FailsToHear(announced[other]) {
				problems = append(problems, fmt.Sprintf("node %d does not hear node %d, which is up: check the network between them", id, other))
			}
		}
	}
	return problems
}

// sharedBrokers detects nodes that are configured with the same broker. It compares the brokers' topic ids, which are random;
// topic names and cluster ids may be equal on different brokers.
func sharedBrokers(announced map[int32]*monitor.Announcement) (problems []string) {
	ids := slices.Sorted(maps.Keys(announced))
	for i, a := range ids {
		for _, b := range ids[i+1:] {
			if t := commonTopic(announced[a].Broker.Topics, announced[b].Broker.Topics); t != "" {
				problems = append(problems, fmt.Sprintf("nodes %d and %d "+sameBroker+" (topic %s has one id in both), so there is one replica fewer than it seems: give each node a broker of its own (broker.bootstrap_server); if they are two that were copied from one disk, create any topic to show it", a, b, t))
			}
		}
	}
	return problems
}

// commonTopic returns a topic that has the same id on both brokers, or "" if any topic has different ids: brokers cloned from
// one disk share the ids of their older topics.
func commonTopic(a, b []topics.Bound) (name string) {
	for _, t := range a {
		switch i := slices.IndexFunc(b, func(o topics.Bound) bool { return o.ID == t.ID }); {
		case i < 0:
		case b[i] != t:
			return ""
		default:
			name = t.Name
		}
	}
	return name
}

// stageWords are the display texts of rebuild stages. The stage values themselves are a stable API.
var stageWords = map[string]string{
	monitor.StageRequest:   "waiting for lockstep rebuild",
	monitor.StageLock:      "waiting for the rebuild lock",
	monitor.StageVerifying: "waiting for the other replicas to be verified",
	monitor.StageRemaking:  "recreating the topic",
}

// StageWords returns the stage of a rebuild as it is shown.
func StageWords(r monitor.RebuildStatus) string { return cmp.Or(stageWords[r.Stage], r.Stage) }
