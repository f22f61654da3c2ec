// Package status reports the cluster's health to operators: lockstep status, members list and the strict readiness check. It
// reads the nodes' announcements and the catalog, and changes nothing.
package status

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/finding"
)

func itoa(n int32) string { return strconv.Itoa(int(n)) }

// Reporter reports on the cluster as one node sees it. It has no state.
type Reporter struct {
	self      int32
	clusterID string
	node      *raftnode.Node
	monitor   *monitor.Monitor
	rebuilds  func() []monitor.RebuildStatus

	topicDefaults func() map[string]string // nil on a node without a broker
}

// NewReporter returns a Reporter. rebuilds lists all local rebuilds, since the list in an announcement is capped.
func NewReporter(self int32, clusterID string, n *raftnode.Node, m *monitor.Monitor, rebuilds func() []monitor.RebuildStatus,
	topicDefaults func() map[string]string) *Reporter {
	return &Reporter{self, clusterID, n, m, rebuilds, topicDefaults}
}

// Cluster is a node's report on the whole cluster, for lockstep status.
type Cluster struct {
	ClusterID string   `json:"cluster_id"`
	NodeID    int32    `json:"node_id"` // the node that was asked
	Healthy   bool     `json:"healthy"`
	Problems  []string `json:"problems,omitempty"`
	Warnings  []string `json:"warnings,omitempty"` // they do not affect Healthy
	Limits    []string `json:"limits,omitempty"`   // those of Problems that only concern clients
	// Findings are nil in the status of an older node; see Shown. The three lists above have their messages.
	Findings []finding.Finding `json:"findings"`
	Nodes    []Node            `json:"nodes"`
	Groups   []Group           `json:"groups"`
	Topics   int               `json:"topics"`
	// FeatureLevel is the feature level that every member knows.
	FeatureLevel int `json:"feature_level"`
	// Authorizer is required, adding or removing. It is absent if the brokers need none.
	Authorizer fsm.Authorizer `json:"authorizer,omitempty"`
	// Transactions is absent if the build does not support them.
	Transactions Transactions `json:"transactions,omitzero"`
	ShareGroups  ShareGroups  `json:"share_groups,omitzero"`
	// Safety counts the complete replicas. It is nil in the status of an older node; see Counted.
	Safety *safety.Report `json:"safety,omitempty"`
	// OneCopy says why acknowledged records may be on one disk only.
	OneCopy []string `json:"one_copy,omitempty"`
	// LogWait is set while the Raft logs of a cluster with a witness grow for a broker that is behind.
	LogWait *LogWait `json:"log_wait,omitempty"`
	// Backup is set if a node that is up has backup.to.
	Backup *Backup `json:"backup,omitempty"`
	// Floating is set if a node that is up has floating.addresses.
	Floating []FloatingAddress `json:"floating_addresses,omitempty"`
	// NotReady counts the partitions that no client can use now.
	NotReady int `json:"partitions_not_ready"`
	// Unadopted counts the topics that wait for adoption on a broker.
	Unadopted int `json:"unadopted_topics,omitempty"`
	// UnderMinInSync counts the partitions that have fewer in-sync replicas than their min.insync.replicas.
	UnderMinInSync int `json:"partitions_under_min_isr,omitempty"`
	// Rebuilds are the topics that the asked node rebuilds, or has to.
	Rebuilds []monitor.RebuildStatus `json:"rebuilds,omitempty"`
	// LeaderChanges are the latest changes that this node has seen since it started, newest first.
	LeaderChanges []raftnode.LeaderChange `json:"leader_changes,omitempty"`

	causes []explains // until conclude: the rule of each cause, which are the first of Findings
}

// Node is one member.
type Node struct {
	ID          int32                   `json:"id"`
	Alive       bool                    `json:"alive"`
	Version     string                  `json:"version,omitempty"`
	Kafka       map[string]string       `json:"kafka,omitempty"` // advertised address by listener name
	Raft        string                  `json:"raft"`
	Admin       string                  `json:"admin,omitempty"`
	Incarnation string                  `json:"incarnation,omitempty"`
	Membership  string                  `json:"membership,omitempty"` // awaited, joining or leaving; empty: a member
	Witness     bool                    `json:"witness,omitempty"`
	Excused     bool                    `json:"excused,omitempty"` // the Raft logs do not wait for its broker
	Drained     bool                    `json:"drained,omitempty"` // it leads only if no other node can
	Problem     string                  `json:"problem,omitempty"`
	ProblemKind finding.Kind            `json:"problem_kind,omitempty"`
	Broker      Broker                  `json:"broker"`
	Recovery    *monitor.RecoveryReport `json:"recovery,omitempty"`
	Disk        *diskspace.Report       `json:"disk,omitempty"`
	Restore     *monitor.RestoreReport  `json:"restore,omitempty"`
	Segments    *monitor.SegmentsReport `json:"segments,omitempty"`
	Rack        string                  `json:"rack,omitempty"`
	State       NodeState               `json:"state"`
	// Exchange is empty unless the node is drained, and in the status of an older node.
	Exchange monitor.ExchangeState `json:"exchange,omitempty"`
	// Silent is the time since the node's last announcement, -1 if there was none.
	Silent time.Duration `json:"silent_ns"`
	// Absence is nil for a node that is alive, and in the status of an older node.
	Absence *Absence `json:"absence,omitempty"`
	// ClockOffset is how far its clock is ahead of the cluster's time, in seconds; nil if it does not report it.
	ClockOffset *float64 `json:"clock_offset_seconds,omitempty"`
	// Sync is the pace of the disk of its data_dir; nil if it does not report it.
	Sync *monitor.SyncReport `json:"sync,omitempty"`
	// Losses are its recent unplanned losses of leadership.
	Losses monitor.LossReport `json:"leadership_losses,omitzero"`
	// Coordinators is fsm.CoordinatorSlots for the node that coordinates the consumer groups, else 0.
	Coordinators int `json:"coordinator_slots"`
	// Rebuilds are the topics that the node is copying again from peers, or has to. The list is capped.
	Rebuilds []monitor.RebuildStatus `json:"rebuilds,omitempty"`

	joinWait joinWait // zero unless it is joining
}

// Broker is a member's broker.
type Broker struct {
	State string       `json:"state"` // up, down, unknown or BrokerWitness
	Kind  string       `json:"kind,omitempty"`
	Error string       `json:"error,omitempty"`
	Fault finding.Kind `json:"fault,omitempty"` // the kind of Error
	// LacksAuthorizer says that it has no authorizer, although the cluster requires one or another broker has one.
	LacksAuthorizer bool `json:"lacks_authorizer,omitempty"`
	// Profile is nil until the broker has been up once, and on builds that do not probe their broker.
	Profile *broker.Profile `json:"profile,omitempty"`
}

// Group is one Raft group.
type Group struct {
	Group   uint32    `json:"group"`
	Leader  int32     `json:"leader"` // 0 if none
	Term    uint64    `json:"term"`
	Members []Replica `json:"members"`
	// Placed are the group's voters, if not every node holds the group.
	Placed []int32 `json:"placed,omitempty"`
}

// Replica is one node's instance of a group. Lag counts the entries between the highest
// applied index of any node and what this node's broker has.
type Replica struct {
	Node              int32    `json:"node"`
	Role              string   `json:"role"`
	Witness           bool     `json:"witness,omitempty"` // it has no broker, so Broker is its applied index
	Term              uint64   `json:"term"`
	Commit            uint64   `json:"commit_index"`
	Applied           uint64   `json:"applied_index"`
	Broker            uint64   `json:"broker_applied_index"`
	Trusted           uint64   `json:"trusted_index"` // the broker holds every entry up to this one on disk
	Lag               uint64   `json:"lag"`
	monitor.LagReport          // as the node itself reports it
	Slow              bool     `json:"slow,omitempty"` // the broker has lagged for several seconds
	Quarantined       []string `json:"quarantined,omitempty"`
	// QuarantinedCount is not capped, unlike Quarantined. It is known only for the local node.
	QuarantinedCount int `json:"-"`
	// Offline are partitions that the node's broker cannot serve, the worst first. The list is capped.
	Offline []apply.PartitionStatus `json:"troubled,omitempty"`

	overdue   bool          // its broker is far behind monitor.DueIndex
	copying   string        // see copyCause
	stuck     string        // as in monitor.GroupReport
	recentLag time.Duration // as in monitor.GroupReport
}

// Status reports on the cluster as this node sees it. Any goroutine.
func (r *Reporter) Status() Cluster {
	published, _ := r.monitor.Published()
	announced := r.monitor.Announcements()
	rejected := r.rejectedPeers(announced)
	replicas := safety.Observe(r.node, announced, published.View.CatalogReady)
	out := r.describe(published, announced, rejected)
	out.Safety = safety.Count(replicas)

	// A finding is explained only by a cause that was added before it.
	out.addOtherCluster(rejected)
	out.addClusterCause()
	out.addKeyConflicts()
	out.addAnnounced(announced)
	for i := range out.Nodes {
		out.addFormerTopics(announced[out.Nodes[i].ID])
		out.addStuck(&out.Nodes[i])
	}
	out.addCauses()

	r.addNodeFindings(&out, announced)
	r.addClusterFindings(&out, published, announced)
	out.addSafety(replicas, r.monitor.LastAnnouncements())
	out.conclude()
	return out
}

// describe returns the facts from which the causes are derived.
func (r *Reporter) describe(published *monitor.Published, announced map[int32]*monitor.Announcement, rejected map[int32]finding.Reason) Cluster {
	out := Cluster{ClusterID: r.clusterID, NodeID: r.self, Topics: len(published.View.Topics), FeatureLevel: r.node.FeatureLevel(),
		ShareGroups: r.shareGroups(), Floating: r.floatingAddresses(announced[r.self]), LeaderChanges: r.node.LeaderChanges(), Rebuilds: r.rebuilds()}
	r.node.Catalog().Read(func(g *fsm.Group) { out.Unadopted = len(g.Catalog.Adoption.Waiting) })
	_, registered := r.node.CatalogNodes()
	listed, places := r.node.ListedNodes(registered), r.node.Placements()

	for _, id := range listed {
		n := r.nodeStatus(id, announced[id], registered[id])
		if why := rejected[id]; n.Problem == "" {
			n.Problem, n.ProblemKind = why.Text, why.Kind
		}
		r.addRole(&n, registered[id])
		r.addState(&n, announced[id], published.View.Coordinator)
		n.Absence = r.absence(id, announced)
		n.Losses = monitor.LossesOf(id, announced)
		if n.Membership == string(fsm.NodeJoining) {
			n.joinWait = r.joinWaitOf(id, announced)
		}
		out.Nodes = append(out.Nodes, n)
	}

	for _, g := range r.node.Groups() {
		gs := groupStatus(g.ID, published.Leaders[g.ID], announced)
		if p := places[g.ID]; p != nil {
			_, report := monitor.AnnouncedLeader(g.ID, announced)
			gs.Placed = monitor.PlacedReplicas(p, report, listed)
		}
		out.Groups = append(out.Groups, gs)
	}
	return out
}

// addNodeFindings adds what is wrong with each member alone.
func (r *Reporter) addNodeFindings(out *Cluster, announced map[int32]*monitor.Announcement) {
	for i := range out.Nodes {
		n := &out.Nodes[i]
		out.addProblems(n)
		out.addSickness(n)
		if r.node.Witness() == 0 { // else see addLogWait
			out.addFullLog(announced[n.ID], announced)
		}
		out.addSpool(announced[n.ID], announced)
		out.addRecovery(n.ID, n.Recovery)
		out.addScrub(n.ID, n.Recovery)
		out.addSegments(n)
	}
	for _, rebuild := range out.Rebuilds {
		out.add(finding.New(finding.ReplicaIncomplete, "topic %s is incomplete on node %d: rebuild: %s", rebuild.Topic, r.self, rebuildText(rebuild)).At(r.self))
	}
}

// addClusterFindings adds what concerns several members, or the Raft groups.
func (r *Reporter) addClusterFindings(out *Cluster, published *monitor.Published, announced map[int32]*monitor.Announcement) {
	out.addSharedBrokers(announced)
	out.addBrokenLinks(announced)
	out.addWrongAddresses(announced, r.monitor.LastAnnouncements())
	out.addDifferentSettings(announced)
	out.addAuthorizerSettings(announced)
	out.addAuthorizers(r.node.Authorizer(), monitor.CompareAuthorizers(r.node, announced))
	if r.node.Witness() != 0 {
		out.addLogWait(announced)
	}
	if published.View.CatalogReady { // a stale catalog may have an old feature level
		out.addLevelProblem(r.node, announced)
	}
	for i := range out.Groups {
		out.addGroupProblems(&out.Groups[i])
	}

	r.addUnserved(out, published)
	r.addTransactions(out)
	out.addDisks(announced)
	now, _ := r.monitor.ClusterTime()
	out.addBackup(announced, monitor.Uploader(r.monitor.BackupReports()), now)
}

// rejectedPeers returns the nodes that any live node rejects, with the reason.
func (r *Reporter) rejectedPeers(announced map[int32]*monitor.Announcement) map[int32]finding.Reason {
	out := make(map[int32]finding.Reason)
	add := func(id int32, why finding.Reason) {
		if why.Kind == finding.TwoClusters || out[id].Kind != finding.TwoClusters { // a node that does not know yet advises a replacement
			out[id] = why
		}
	}

	for _, a := range announced {
		for id := range a.RejectedPeers {
			add(id, a.Rejection(id))
		}
	}
	for id, why := range r.node.RejectedPeers() {
		add(id, why)
	}
	return out
}

func (r *Reporter) nodeStatus(id int32, a *monitor.Announcement, reg *fsm.CatalogNode) Node {
	n := Node{ID: id, Raft: r.node.Address(id), Broker: Broker{State: "unknown"}}
	if reg != nil {
		n.Kafka, n.Admin, n.Incarnation, n.Rack, n.Membership = reg.Listeners, reg.Admin, reg.Incarnation, reg.Rack, string(reg.State)
		n.Drained = reg.Drained
	}
	if n.Drained {
		n.Exchange = monitor.ExchangeOf(id, r.monitor.LastAnnouncements())
	}
	if a == nil {
		return n
	}
	n.Alive, n.Version, n.Problem, n.Recovery, n.Rebuilds = true, a.Version, a.Problem, a.Recovery, a.Rebuilds
	n.ProblemKind = a.Reason().Kind
	n.Disk, n.Sync, n.Restore, n.Segments = a.Disk, a.Sync, a.Restore, a.Segments
	if a.Clock.WallMs != 0 {
		n.ClockOffset = new(a.Clock.OffsetSeconds)
	}
	if reg == nil && n.Problem == "" {
		n.Problem, n.ProblemKind = "not in the catalog yet: clients are not told of it", finding.NodeUnavailable
	}
	if n.Membership == string(fsm.NodeJoining) && n.Problem == "" {
		n.Problem, n.ProblemKind = "joining: not a voter in every Raft group yet", finding.NodeJoining
	}
	n.Broker = Broker{State: "down", Kind: a.Broker.Kind, Error: a.Broker.Error, Fault: a.Broker.Fault, Profile: a.Broker.Profile}
	if a.Broker.Up {
		n.Broker.State = "up"
	}
	return n
}

func groupStatus(id uint32, leader int32, announced map[int32]*monitor.Announcement) Group {
	out := Group{Group: id, Leader: max(leader, 0)}
	var newest uint64
	for _, node := range slices.Sorted(maps.Keys(announced)) {
		rep := announced[node].Groups[id]
		if rep.Role == monitor.RoleAway {
			continue
		}
		newest = max(newest, rep.AppliedIndex)
		out.Term = max(out.Term, rep.Term)
		out.Members = append(out.Members, Replica{Node: node, Role: rep.Role, Witness: announced[node].IsWitness(), Term: rep.Term, Commit: rep.CommitIndex,
			Applied: rep.AppliedIndex, Broker: rep.BrokerIndex, Trusted: rep.DurableIndex, LagReport: rep.LagReport, Slow: rep.Pace.Slow, recentLag: rep.RecentLag(),
			Quarantined: rep.Quarantined, QuarantinedCount: rep.QuarantinedCount, Offline: rep.Offline, stuck: rep.Stuck,
			copying: copyCause(announced[node], id)})
	}

	due := monitor.DueIndex(id, announced)
	for i := range out.Members {
		m := &out.Members[i]
		m.overdue = m.Broker+fitness.FarBehind < due
		if m.Broker < newest {
			m.Lag = newest - m.Broker
		}
	}
	return out
}
