package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"lockstep/fsm"
	"lockstep/internal/apply"
	"lockstep/internal/broker"
	"lockstep/internal/raftnode"
)

func itoa(n int32) string { return strconv.Itoa(int(n)) }

// Status is a node's report on the whole cluster (lockstep status).
type Status struct {
	ClusterID string        `json:"cluster_id"`
	NodeID    int32         `json:"node_id"` // the node that was asked
	Healthy   bool          `json:"healthy"`
	Problems  []string      `json:"problems,omitempty"`
	Warnings  []string      `json:"warnings,omitempty"` // the cluster is healthy in spite of them
	Nodes     []NodeStatus  `json:"nodes"`
	Groups    []GroupStatus `json:"groups"`
	Topics    int           `json:"topics"`
	// FeatureLevel is the feature level that every member knows.
	FeatureLevel int `json:"feature_level"`
	// Transactions is missing in the status of a build without them.
	Transactions TransactionStatus `json:"transactions,omitzero"`
	// OneCopy says why acknowledged records of a cluster with a witness may be on one disk only.
	OneCopy []string `json:"one_copy,omitempty"`
	// LogWait is set while the Raft logs of such a cluster grow for a broker that is behind.
	LogWait *LogWait `json:"log_wait,omitempty"`
	// NotReady counts the partitions that no client can use now.
	NotReady int `json:"partitions_not_ready"`
	// Rebuilds are the topics that the asked node rebuilds, or has to.
	Rebuilds []RebuildStatus `json:"rebuilds,omitempty"`
	// LeaderChanges are the last ones that the asked node saw since it started, the newest
	// first.
	LeaderChanges []raftnode.LeaderChange `json:"leader_changes,omitempty"`
}

// NodeStatus is one member.
type NodeStatus struct {
	ID          int32             `json:"id"`
	Alive       bool              `json:"alive"`
	Version     string            `json:"version,omitempty"`
	Kafka       map[string]string `json:"kafka,omitempty"` // advertised address by listener name
	Raft        string            `json:"raft"`
	Admin       string            `json:"admin,omitempty"`
	Incarnation string            `json:"incarnation,omitempty"`
	Membership  string            `json:"membership,omitempty"` // awaited, joining or leaving; empty: a member
	Witness     bool              `json:"witness,omitempty"`
	Excused     bool              `json:"excused,omitempty"` // the Raft logs do not wait for its broker
	Problem     string            `json:"problem,omitempty"`
	Broker      BrokerStatus      `json:"broker"`
	Recovery    *RecoveryReport   `json:"recovery,omitempty"`
	Rack        string            `json:"rack,omitempty"`
	State       NodeState         `json:"state"`
	// Silent is the time since the node's last announcement, -1 if there was none.
	Silent time.Duration `json:"silent_ns"`
	// ClockOffset is how far its clock is ahead of the cluster's time, in seconds; nil if it does not tell.
	ClockOffset *float64 `json:"clock_offset_seconds,omitempty"`
	// Coordinators is fsm.CoordinatorSlots for the node that coordinates the consumer groups, else 0.
	Coordinators int `json:"coordinator_slots"`
	// Rebuilds are topics that the node rebuilds, or has to. If there are many, some are
	// missing.
	Rebuilds []RebuildStatus `json:"rebuilds,omitempty"`
}

// BrokerStatus is a member's broker.
type BrokerStatus struct {
	State string `json:"state"` // up, down, unknown or BrokerWitness
	Kind  string `json:"kind,omitempty"`
	Error string `json:"error,omitempty"`
	// Profile is nil until the broker has been up once, and if the node's build does not
	// examine its broker.
	Profile *broker.Profile `json:"profile,omitempty"`
}

// GroupStatus is one Raft group.
type GroupStatus struct {
	Group   uint32         `json:"group"`
	Leader  int32          `json:"leader"` // 0 if none
	Term    uint64         `json:"term"`
	Members []MemberStatus `json:"members"`
	// Placed are the group's voters, if not every node holds the group.
	Placed []int32 `json:"placed,omitempty"`
}

// MemberStatus is one node's instance of a group. Lag counts the entries between the highest
// applied index of any node and what this node's broker has.
type MemberStatus struct {
	Node        int32    `json:"node"`
	Role        string   `json:"role"`
	Witness     bool     `json:"witness,omitempty"` // its applied index stands for a broker's
	Term        uint64   `json:"term"`
	Commit      uint64   `json:"commit_index"`
	Applied     uint64   `json:"applied_index"`
	Broker      uint64   `json:"broker_applied_index"`
	Trusted     uint64   `json:"trusted_index"` // the broker holds every entry up to this one on disk
	Lag         uint64   `json:"lag"`
	LagReport            // as the node itself reports it
	Slow        bool     `json:"slow,omitempty"` // the broker has been late for some seconds
	Quarantined []string `json:"quarantined,omitempty"`
	// QuarantinedCount includes those that Quarantined has no room for. A node knows only its own.
	QuarantinedCount int `json:"-"`
	// Troubled are partitions that the node's broker cannot serve, the worst first. If there
	// are many, some are missing.
	Troubled []apply.PartitionStatus `json:"troubled,omitempty"`

	stuck     string        // as in GroupReport
	recentLag time.Duration // the same
}

// Status reports on the cluster as this node sees it. Any goroutine.
func (c *Monitor) Status() Status {
	s := c.views.published.Get()
	out := Status{ClusterID: c.cfg.ClusterID, NodeID: c.cfg.Self, Topics: len(s.View.Topics), FeatureLevel: FeatureLevel(c.node)}
	announced := c.Announcements()
	_, registered := CatalogNodes(c.node)
	strangers := c.strangers(announced)
	listed, places := ListedNodes(c.node, registered), Placements(c.node)
	for _, id := range listed {
		n := c.nodeStatus(id, announced[id], registered[id])
		n.Problem = cmp.Or(n.Problem, strangers[id])
		c.addRole(&n, registered[id])
		c.addState(&n, announced[id], s.View.Coordinator)
		out.Nodes = append(out.Nodes, n)
		out.addProblems(&n)
		out.addFindings(announced[id])
		if p := fullLogProblem(announced[id], announced); p != "" && c.node.Witness() == 0 { // see addLogWait
			out.Problems = append(out.Problems, p)
		}
		out.addRecovery(id, n.Recovery)
	}
	out.Problems = slices.Concat(out.Problems, sharedBrokers(announced), brokenLinks(announced, c.cfg.Self))
	c.addWitnessStatus(&out, announced)
	if s.View.CatalogReady { // else the level may be out of date
		out.addLevelProblem(c.node, registered, announced)
	}
	for _, g := range c.node.Groups() {
		gs := groupStatus(g.ID, s.Leaders[g.ID], announced)
		if p := places[g.ID]; p != nil {
			_, said := AnnouncedLeader(g.ID, announced)
			gs.Placed = placedReplicas(p, said, listed)
		}
		c.countQuarantined(&gs)
		out.addGroupProblems(&gs)
		out.Groups = append(out.Groups, gs)
	}
	if out.NotReady = s.unserved(); out.NotReady > 0 {
		out.Problems = append(out.Problems, strconv.Itoa(out.NotReady)+" partitions have no leader that can serve them")
	}
	c.addTransactions(&out)
	out.LeaderChanges = c.node.LeaderChanges()
	out.Rebuilds = c.changes.Rebuilds()
	for _, r := range out.Rebuilds {
		out.Problems = append(out.Problems, "topic "+r.Topic+" is incomplete on node "+itoa(c.cfg.Self)+": rebuild: "+r.Words()+" "+r.Reason)
	}
	out.Healthy = len(out.Problems) == 0
	return out
}

// countQuarantined counts this node's quarantined partitions of a group. Its announcement lists
// only some.
func (c *Monitor) countQuarantined(gs *GroupStatus) {
	own := slices.IndexFunc(gs.Members, func(m MemberStatus) bool { return m.Node == c.cfg.Self })
	if own < 0 || len(gs.Members[own].Quarantined) == 0 {
		return
	}
	for _, p := range c.applier.Status(gs.Group).Troubled {
		if apply.State(p.State) == apply.StateQuarantined {
			gs.Members[own].QuarantinedCount++
		}
	}
}

// strangers returns the nodes that any live node keeps out, with the reason.
func (c *Monitor) strangers(announced map[int32]*Announcement) map[int32]string {
	out := make(map[int32]string)
	for _, a := range announced {
		maps.Copy(out, a.Strangers)
	}
	maps.Copy(out, c.node.Strangers())
	return out
}

func (c *Monitor) nodeStatus(id int32, a *Announcement, reg *fsm.CatalogNode) NodeStatus {
	n := NodeStatus{ID: id, Raft: c.node.Address(id), Broker: BrokerStatus{State: "unknown"}}
	if reg != nil {
		n.Kafka, n.Admin, n.Incarnation, n.Rack, n.Membership = reg.Listeners, reg.Admin, reg.Incarnation, reg.Rack, string(reg.State)
	}
	if a == nil {
		return n
	}
	n.Alive, n.Version, n.Problem, n.Recovery, n.Rebuilds = true, a.Version, a.Problem, a.Recovery, a.Rebuilds
	if a.Clock.WallMs != 0 {
		n.ClockOffset = new(a.Clock.OffsetSeconds)
	}
	if reg == nil && n.Problem == "" {
		n.Problem = "not in the catalog yet: clients are not told of it"
	}
	if n.Membership == string(fsm.NodeJoining) && n.Problem == "" {
		n.Problem = "joining: not a voter in every Raft group yet"
	}
	n.Broker = BrokerStatus{State: "down", Kind: a.Broker.Kind, Error: a.Broker.Error, Profile: a.Broker.Profile}
	if a.Broker.Up {
		n.Broker.State = "up"
	}
	return n
}

func (s *Status) addProblems(n *NodeStatus) {
	switch {
	case n.Membership == string(fsm.NodeAwaited):
		s.Problems = append(s.Problems, "node "+itoa(n.ID)+" has not joined yet: start it with an empty data_dir")
	case n.Problem != "":
		s.Problems = append(s.Problems, "node "+itoa(n.ID)+": "+n.Problem)
	case !n.Alive:
		s.Problems = append(s.Problems, "node "+itoa(n.ID)+" is unreachable")
	case n.Broker.State != "up" && !n.Witness:
		s.Problems = append(s.Problems, "the broker of node "+itoa(n.ID)+" is down: "+n.Broker.Error)
	}
}

// addFindings adds what a node has found by itself. a is nil if the node is silent.
func (s *Status) addFindings(a *Announcement) {
	if a == nil {
		return
	}
	if len(a.FormerTopics) > 0 {
		s.Problems = append(s.Problems, formerTopicsProblem(a.Node, a.FormerTopics))
	}
	for _, p := range a.Findings.Problems {
		s.Problems = append(s.Problems, "node "+itoa(a.Node)+": "+p)
	}
	for _, w := range a.Findings.Warnings {
		s.Warnings = append(s.Warnings, "node "+itoa(a.Node)+": "+w)
	}
}

func (s *Status) addGroupProblems(g *GroupStatus) {
	if g.Leader == 0 {
		s.Problems = append(s.Problems, "group "+itoa(int32(g.Group))+" has no leader"+g.witnessLeads())
	}
	for _, m := range g.Members {
		for _, q := range m.Quarantined {
			s.Problems = append(s.Problems, "node "+itoa(m.Node)+" quarantines "+q)
		}
		if m.stuck != "" {
			s.Problems = append(s.Problems, "node "+itoa(m.Node)+" cannot open or attach "+m.stuck)
		}
		if g.Leader > 0 && m.Role != "leader" && m.Role != "follower" {
			s.Problems = append(s.Problems, "node "+itoa(m.Node)+" does not follow Raft group "+itoa(int32(g.Group))+": its role is "+m.Role)
		}
		if p := m.lagProblem(g.Group); p != "" {
			s.Problems = append(s.Problems, p)
		}
	}
}

func groupStatus(id uint32, leader int32, announced map[int32]*Announcement) GroupStatus {
	out := GroupStatus{Group: id, Leader: max(leader, 0)}
	var newest uint64
	for _, node := range slices.Sorted(maps.Keys(announced)) {
		rep := announced[node].Groups[id]
		if rep.Role == RoleAway {
			continue
		}
		newest = max(newest, rep.AppliedIndex)
		out.Term = max(out.Term, rep.Term)
		out.Members = append(out.Members, MemberStatus{Node: node, Role: rep.Role, Witness: announced[node].IsWitness(), Term: rep.Term, Commit: rep.CommitIndex,
			Applied: rep.AppliedIndex, Broker: rep.BrokerIndex, Trusted: rep.DurableIndex, LagReport: rep.LagReport, Slow: rep.Pace.Slow, recentLag: rep.RecentLag(),
			Quarantined: rep.Quarantined, Troubled: rep.Troubled, stuck: rep.Stuck})
	}
	for i := range out.Members {
		m := &out.Members[i]
		if m.Broker < newest {
			m.Lag = newest - m.Broker
		}
	}
	return out
}

// BrokerAPIs returns the APIs of every broker that was ever announced. The proxy offers clients
// what all of them have.
func (c *Monitor) BrokerAPIs() [][][3]int16 {
	var out [][][3]int16
	for _, a := range c.store.latest() {
		if len(a.Broker.APIs) > 0 {
			out = append(out, a.Broker.APIs)
		}
	}
	return out
}

// Authorizers reports whether the broker of any other node has an authorizer, and whether any has
// none, by the nodes that are heard of.
func (c *Monitor) Authorizers() (with, without bool) {
	for id, a := range c.Announcements() {
		if has := a.Broker.Authorizer; has != nil && id != c.cfg.Self {
			with, without = with || *has, without || !*has
		}
	}
	return with, without
}

// Heard returns when a node's last announcement arrived; zero if there was none.
func (c *Monitor) Heard(node int32) time.Time {
	if a := c.store.latest()[node]; a != nil {
		return a.receivedAt
	}
	return time.Time{}
}

// formerTopicsProblem describes the topics of a node's broker that an earlier cluster wrote.
// A node with a lost or wrong data_dir begins a new cluster beside them.
func formerTopicsProblem(node int32, names []string) string {
	return fmt.Sprintf("the broker of node %d holds %d topics that an earlier lockstep cluster wrote and this one does not know (%s): if the nodes ran with another data_dir before, stop them all and correct data_dir; otherwise adopt the topics with lockstep adopt",
		node, len(names), names[0])
}
