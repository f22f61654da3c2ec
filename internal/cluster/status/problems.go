package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/sys/finding"
)

// addProblems reports a node that is unavailable. This is a symptom, which addNodeCause explains.
func (s *Cluster) addProblems(n *Node) {
	unavailable := func(format string, args ...any) {
		s.add(finding.New(finding.NodeUnavailable, format, args...).At(n.ID))
	}
	switch {
	case n.inOtherCluster(): // see addOtherCluster
	case n.Membership == string(fsm.NodeAwaited):
		unavailable("node %d has not joined yet: start it with an empty data_dir", n.ID)
	case n.Problem != "":
		unavailable("node %d: %s", n.ID, n.Problem)
	case !n.Alive:
		unavailable("node %d is unreachable", n.ID)
	case n.State == NodeStopping:
		unavailable("node %d is stopping", n.ID)
	case n.Broker.State != "up" && !n.Witness:
		unavailable("the broker of node %d is down: %s", n.ID, n.Broker.Error)
	}

	if n.Drained {
		s.add(drainedFinding(n))
	}
}

// addFormerTopics reports a broker with topics of an earlier cluster. a is nil if the node is unreachable.
func (s *Cluster) addFormerTopics(a *announce.Announcement) {
	if a == nil {
		return
	}

	// A node with a lost or wrong data_dir starts a new cluster, although its broker has topics. If the real cluster rejects the
	// node, the node mistakes that cluster's topics for those of an earlier one, so they are not reported.
	if len(a.FormerTopics) > 0 && a.Reason().Kind != finding.WrongDataDir {
		s.add(finding.New(finding.EarlierCluster, "the broker of node %d holds %d topics that an earlier lockstep cluster wrote and this one does not know (%s)",
			a.Node, len(a.FormerTopics), a.FormerTopics[0]).At(a.Node))
	}
}

func (s *Cluster) addGroupProblems(g *Group) {
	if g.Leader == 0 {
		s.add(finding.New(finding.NoLeader, "group %d has no leader%s", g.Group, g.witnessLeads()))
	}

	for _, m := range g.Members {
		for _, q := range m.Quarantined {
			s.add(finding.New(finding.ReplicaIncomplete, "node %d quarantines %s", m.Node, q).At(m.Node))
		}
		if g.Leader > 0 && m.Role != "leader" && m.Role != "follower" {
			s.add(finding.New(finding.NotFollowing, "node %d does not follow Raft group %d: its role is %s", m.Node, g.Group, m.Role).At(m.Node))
		}
		if lag := m.lagProblem(g.Group); lag != "" {
			if s.lagsForItsDisk(m.Node) {
				lag = fmt.Sprintf("node %d lags in Raft group %d, because it waits for its disk", m.Node, g.Group)
			}
			s.add(finding.New(finding.Lagging, "%s", lag).At(m.Node))
		}
	}
}

// lagProblem describes a member whose broker is slow or far behind; empty if it is neither.
func (r *Replica) lagProblem(group uint32) string {
	switch {
	case r.Witness && r.overdue:
		return fmt.Sprintf("the witness, node %d, lags in Raft group %d", r.Node, group)
	case r.Slow:
		return fmt.Sprintf("the broker of node %d is slow: it lags in Raft group %d by %.1f s", r.Node, group, r.recentLag.Seconds())
	case r.overdue && r.copying != "":
		return fmt.Sprintf("the broker of node %d lags in Raft group %d: %s", r.Node, group, r.copying)
	case r.overdue:
		return fmt.Sprintf("the broker of node %d lags in Raft group %d%s", r.Node, group, r.TimeLeft())
	}
	return ""
}

// addFullLog reports a node with a full Raft log, and says whether producers wait for it. a is nil if the node is unreachable.
func (s *Cluster) addFullLog(a *announce.Announcement, announced map[int32]*announce.Announcement) {
	if a == nil {
		return
	}

	var full, leads, needed bool
	var copying string
	for i := range a.Groups {
		rep := &a.Groups[i]
		if r := a.Room(rep.Group); r == nil || r.Bytes >= 0 {
			continue
		}
		_, leader := announce.AnnouncedLeader(rep.Group, announced)
		copying = cmp.Or(copying, copyCause(a, rep.Group))
		full = true
		leads = leads || rep.Leading
		needed = needed || leader != nil && slices.Contains(leader.Log.FullFollowers, a.Node)
	}

	const cause = "its raft log has reached raft.log_limit_bytes and the data is not yet durable on its broker"
	slows := finding.New(finding.ProducersSlowed, "node %d slows producers: %s", a.Node, cause).At(a.Node)
	switch {
	case copying != "" && (needed || leads):
		slows.What += "; " + copying
		s.add(slows.WithNext("wait for the copy, or raise raft.log_limit_bytes"))
	case needed:
		slows.What += "; there is no majority without it"
		s.add(slows.WithNext("bring back its broker, or the nodes that are down"))
	case leads:
		s.add(slows)
	case full:
		s.add(finding.New(finding.LogGrowing, "node %d: %s; producers are not slowed, so the log grows until a majority of the other brokers has the data",
			a.Node, cause).At(a.Node))
	}
}

// addRecovery reports a node that fails to fsync its broker's logs.
func (s *Cluster) addRecovery(id int32, r *announce.RecoveryReport) {
	if r != nil && r.Unflushed {
		s.add(finding.New(finding.FlushFails, "node %d cannot flush its broker's log directories, and assumes that records older than broker.trust_after are on disk", id).At(id))
	}
}

// addLevelProblem says why no client is served. Call it only while the catalog is current and below fsm.MinServingLevel.
func (s *Cluster) addLevelProblem(n *raftnode.Node, announced map[int32]*announce.Announcement) {
	f := finding.New(finding.OldRelease, "no client is served until the cluster has feature level %d", fsm.MinServingLevel).
		WithNext("run this release on every node that is up, and wait: the level rises by itself, without a member that stays down for 10 s")
	_, nodes := n.CatalogNodes()
	if level, why := announce.CommonFeatureLevel(n, nodes, announced); level < fsm.MinServingLevel {
		f.What += ": " + why
	}
	s.add(f)
}

// addBrokenLinks reports pairs of running nodes in which one receives no announcements from the other. It skips nodes that do not
// take part in the cluster, because members deliberately send them none.
func (s *Cluster) addBrokenLinks(announced map[int32]*announce.Announcement) {
	ids := slices.Sorted(maps.Keys(announced))
	for _, id := range ids {
		for _, other := range ids {
			if id != s.NodeID && !s.node(id).isOutside() && !s.node(other).isOutside() && announced[id].FailsToHear(announced[other]) {
				s.add(finding.New(finding.LinkCut, "node %d does not hear node %d, which is up", id, other).At(id))
			}
		}
	}
}

// addSharedBrokers detects nodes that are configured with the same broker. It compares the brokers' topic ids, which are random;
// topic names and cluster ids may be equal on different brokers.
func (s *Cluster) addSharedBrokers(announced map[int32]*announce.Announcement) {
	ids := slices.Sorted(maps.Keys(announced))
	for i, a := range ids {
		for _, b := range ids[i+1:] {
			if t := commonTopic(announced[a].Broker.Topics, announced[b].Broker.Topics); t != "" {
				s.add(finding.New(finding.SharedBroker, "nodes %d and %d have the same broker (topic %s has one id in both), so there is one replica fewer than it seems", a, b, t).At(b))
			}
		}
	}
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
