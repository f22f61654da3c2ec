// Package status reports the cluster's health to operators, for lockstep status, lockstep members list and the strict readiness
// check. It combines the replicated metadata with the health reports that nodes send each other, and changes nothing. The result is
// one node's view, so a node that is cut off reports only what it can hear.
package status

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/finding"
)

func itoa(n int32) string { return strconv.Itoa(int(n)) }

// Reporter reports on the cluster as one node sees it. It has no state.
type Reporter struct {
	self      int32
	clusterID string
	node      *raftnode.Node
	monitor   *monitor.Monitor
	views     *clientview.Publisher
	rebuilds  func() []announce.RebuildStatus

	topicDefaults func() map[string]string // nil on a node without a broker
}

// NewReporter returns a Reporter. rebuilds lists all local rebuilds, since the list in an announcement is capped.
func NewReporter(self int32, clusterID string, n *raftnode.Node, m *monitor.Monitor, views *clientview.Publisher,
	rebuilds func() []announce.RebuildStatus, topicDefaults func() map[string]string) *Reporter {
	return &Reporter{self, clusterID, n, m, views, rebuilds, topicDefaults}
}

// Cluster is a node's report on the whole cluster, for lockstep status.
type Cluster struct {
	ClusterID string `json:"cluster_id"` // the id of the cluster
	NodeID    int32  `json:"node_id"`    // the node that was asked
	Healthy   bool   `json:"healthy"`    // true if every finding is only a warning
	// Findings are everything that needs attention, the worst first.
	Findings []finding.Finding `json:"findings"`
	Nodes    []Node            `json:"nodes"`  // the cluster's nodes
	Groups   []Group           `json:"groups"` // the Raft groups, not the consumer groups
	Topics   int               `json:"topics"` // the number of topics
	// FeatureLevel is the highest version of the replicated state that every member's release supports.
	FeatureLevel int `json:"feature_level"`
	// Authorizer is "required", "adding" or "removing". It is absent if the brokers need no authorizer.
	Authorizer   fsm.Authorizer `json:"authorizer,omitempty"`
	Transactions Transactions   `json:"transactions,omitzero"` // the state of transactions in the cluster
	ShareGroups  ShareGroups    `json:"share_groups,omitzero"` // a summary of the share groups
	// Safety is the count of complete replicas, and of the failures that the cluster tolerates.
	Safety safety.Report `json:"safety"`
	// OneCopy is the list of reasons why acknowledged records may be on one disk only.
	OneCopy []string `json:"one_copy,omitempty"`
	// LogWait is present in a cluster with a witness, while the Raft logs grow because a broker is behind.
	LogWait *LogWait `json:"log_wait,omitempty"`
	// Backup is the state of the backup. It is present if a running node has backup.to.
	Backup *Backup `json:"backup,omitempty"`
	// Floating is the list of floating addresses (virtual IPs). It is present if a running node has floating.addresses.
	Floating []FloatingAddress `json:"floating_addresses,omitempty"`
	// NotReady is the number of partitions that no client can use now.
	NotReady int `json:"partitions_not_ready"`
	// Unadopted is the number of topics that wait for adoption on a broker.
	Unadopted int `json:"unadopted_topics,omitempty"`
	// UnderMinInSync is the number of partitions that have fewer in-sync replicas than their min.insync.replicas.
	UnderMinInSync int `json:"partitions_under_min_isr,omitempty"`
	// Rebuilds are all topics that the asked node is copying again from its peers, or has to.
	Rebuilds []announce.RebuildStatus `json:"rebuilds,omitempty"`
	// LeaderChanges are the last 32 leader changes that the asked node has seen since it started, newest first.
	LeaderChanges []raftnode.LeaderChange `json:"leader_changes,omitempty"`

	causes []explains      // causes[i] is the rule of Findings[i]; conclude clears it
	levels []finding.Level // of the findings that decide health, as they were added
}

// Node is one member.
type Node struct {
	ID          int32             `json:"id"`                    // the node.id
	Alive       bool              `json:"alive"`                 // true if the asked node hears from this node
	Version     string            `json:"version,omitempty"`     // the release of Lockstep
	Kafka       map[string]string `json:"kafka,omitempty"`       // the advertised addresses, by listener name
	Raft        string            `json:"raft"`                  // the address for other nodes
	Admin       string            `json:"admin,omitempty"`       // the address of the admin port
	Incarnation string            `json:"incarnation,omitempty"` // the random id of the node's data_dir
	// Membership is "awaited", "joining" or "leaving". It is absent for a full member.
	Membership string `json:"membership,omitempty"`
	Witness    bool   `json:"witness,omitempty"` // true if the node votes but has no broker
	// Excused is true if the Raft logs no longer wait for the node's broker.
	Excused     bool                     `json:"excused,omitempty"`
	Drained     bool                     `json:"drained,omitempty"`      // true if the node leads only when no other node can
	Problem     string                   `json:"problem,omitempty"`      // why the node cannot take part
	ProblemKind finding.Kind             `json:"problem_kind,omitempty"` // the finding kind of the problem
	Broker      Broker                   `json:"broker"`                 // the state of the node's broker
	Recovery    *announce.RecoveryReport `json:"recovery,omitempty"`     // the node's Raft logs and repairs
	Disk        *diskspace.Report        `json:"disk,omitempty"`         // the free space on the node's disks
	Restore     *announce.RestoreReport  `json:"restore,omitempty"`      // the progress of a restore, while one runs
	// Segments is whether the node fills its broker by writing segment files, instead of sending Produce requests.
	Segments *announce.SegmentsReport `json:"segments,omitempty"`
	Rack     string                   `json:"rack,omitempty"` // the node.rack
	State    NodeState                `json:"state"`          // "up", "stopping", "suspect" or "down"
	// Exchange is whether a drained node's broker is being exchanged: "running", "none" or "unknown". It is unknown if no running
	// node has heard from it.
	Exchange announce.ExchangeState `json:"exchange,omitempty"`
	// Silent is the time since the node's last report in nanoseconds, or -1 if there was none.
	Silent time.Duration `json:"silent_ns"`
	// Absence is present for a node that the asked node does not hear from.
	Absence *Absence `json:"absence,omitempty"`
	// ClockOffset is how far the node's clock is ahead of the majority's.
	ClockOffset *float64 `json:"clock_offset_seconds,omitempty"`
	// Sync is the speed of the disk that holds data_dir. It is absent for a node that is down.
	Sync *announce.SyncReport `json:"sync,omitempty"`
	// Losses is present for a node that has recently lost leadership because of a failure.
	Losses announce.LossReport `json:"leadership_losses,omitzero"`
	// Rebuilds are the topics that the node is copying again from its peers, or has to. The list is capped.
	Rebuilds []announce.RebuildStatus `json:"rebuilds,omitempty"`

	joinWait joinWait // zero unless the node is joining
}

// Broker is a member's broker.
type Broker struct {
	State string       `json:"state"`           // "up", "down", "unknown" or "witness"
	Kind  string       `json:"kind,omitempty"`  // the broker's implementation
	Error string       `json:"error,omitempty"` // why the broker is down
	Fault finding.Kind `json:"fault,omitempty"` // the finding kind of the error
	// MissingAuthorizer is true if the broker has no authorizer, although the cluster requires one or another broker has one.
	MissingAuthorizer bool `json:"lacks_authorizer,omitempty"`
	// Profile is what the node found when it tested its broker. It is absent until the broker has been up once.
	Profile *broker.Profile `json:"profile,omitempty"`
}

// Group is one Raft group.
type Group struct {
	Group   uint32    `json:"group"`   // the number of the Raft group
	Leader  int32     `json:"leader"`  // the leading node, or 0
	Term    uint64    `json:"term"`    // the Raft term
	Members []Replica `json:"members"` // the nodes' replicas of the Raft group
	// Placed is the list of the group's voters. It is absent if every node holds the group.
	Placed []int32 `json:"placed,omitempty"`
}

// Replica is one node's instance of a group. Lag counts the entries between the highest
// applied index of any node and what this node's broker has.
type Replica struct {
	Node int32  `json:"node"` // the node's id
	Role string `json:"role"` // the Raft role, such as "leader" or "follower"
	// Witness is true if the node has no broker.
	//
	// Broker is then the applied index.
	Witness bool   `json:"witness,omitempty"`
	Term    uint64 `json:"term"`         // the node's Raft term
	Commit  uint64 `json:"commit_index"` // the last entry known to be committed
	// Applied is the last applied entry. Raft's own entries do not count, so it may stay below commit_index on an idle cluster.
	Applied uint64 `json:"applied_index"`
	Broker  uint64 `json:"broker_applied_index"` // the last entry that the broker has
	Trusted uint64 `json:"trusted_index"`        // the last entry that the broker has on disk
	// Lag is how many entries the broker is behind the highest applied index of any node.
	Lag                uint64 `json:"lag"`
	announce.LagReport        // as the node itself reports it
	// Slow is true if the broker has been behind for several seconds.
	Slow bool `json:"slow,omitempty"`
	// Quarantined is the list of quarantined partitions, each with its reason. The list is capped.
	Quarantined []string `json:"quarantined,omitempty"`
	// QuarantinedCount is not capped, unlike Quarantined.
	QuarantinedCount int `json:"-"`
	// QuarantinedByTopic is the numbers of all partitions that are quarantined or being rebuilt, by topic_id. It is not capped.
	QuarantinedByTopic map[uint64][]int32 `json:"quarantined_by_topic,omitempty"`
	// Offline is the list of partitions that the node's broker cannot serve, the worst first. The list is capped.
	Offline []apply.PartitionStatus `json:"troubled,omitempty"`

	overdue   bool          // its broker is far behind announce.DueIndex
	copying   string        // see copyCause
	stuck     string        // as in announce.GroupReport
	recentLag time.Duration // as in announce.GroupReport
}

// Status reports on the cluster as this node sees it. Any goroutine.
func (r *Reporter) Status() Cluster {
	published, _ := r.views.Published()
	announced := r.monitor.Announcements()
	rejected := r.rejectedPeers(announced)
	replicas := safety.Observe(r.node, announced, published.View.CatalogReady)
	out := r.describe(published, announced, rejected)
	out.Safety = *safety.Count(replicas)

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
func (r *Reporter) describe(published *clientview.Published, announced map[int32]*announce.Announcement, rejected map[int32]finding.Reason) Cluster {
	out := Cluster{ClusterID: r.clusterID, NodeID: r.self, Topics: published.View.Topics.Len(), FeatureLevel: r.node.FeatureLevel(),
		ShareGroups: r.shareGroups(), Floating: r.floatingAddresses(announced[r.self]), LeaderChanges: r.node.LeaderChanges(), Rebuilds: r.rebuilds()}
	r.node.Catalog().Read(func(g *fsm.Group) { out.Unadopted = len(g.Catalog.Adoption.Waiting) })
	_, registered := r.node.CatalogNodes()
	listed := r.node.ListedNodes(registered)
	places := r.node.Placements()

	for _, id := range listed {
		n := r.nodeStatus(id, announced[id], registered[id])
		r.addUnregistered(&n, announced, registered, published.View.CatalogReady)
		why := rejected[id]
		if n.Problem == "" {
			n.Problem = why.Text
			n.ProblemKind = why.Kind
		}
		r.addRole(&n, registered[id])
		r.addState(&n, announced[id])
		n.Absence = r.absence(id, announced)
		n.Losses = announce.LossesOf(id, announced)
		if n.Membership == string(fsm.NodeJoining) {
			n.joinWait = r.joinWaitOf(id, announced)
		}
		out.Nodes = append(out.Nodes, n)
	}

	for _, g := range r.node.Groups() {
		gs := groupStatus(g.ID, published.Leaders[g.ID], announced)
		if p := places[g.ID]; p != nil {
			_, report := announce.AnnouncedLeader(g.ID, announced)
			gs.Placed = announce.PlacedReplicas(p, report, listed)
		}
		out.Groups = append(out.Groups, gs)
	}
	return out
}

// addNodeFindings adds the findings that concern a single member.
func (r *Reporter) addNodeFindings(out *Cluster, announced map[int32]*announce.Announcement) {
	for i := range out.Nodes {
		n := &out.Nodes[i]
		out.addProblems(n)
		out.addDegraded(n)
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

// addClusterFindings adds the findings that concern several members or the Raft groups.
func (r *Reporter) addClusterFindings(out *Cluster, published *clientview.Published, announced map[int32]*announce.Announcement) {
	out.addSharedBrokers(announced)
	out.addBrokenLinks(announced)
	out.addWrongAddresses(announced, r.monitor.LastAnnouncements())
	out.addDifferentSettings(announced)
	out.addAuthorizerSettings(announced)
	out.addAuthorizers(r.node.Authorizer(), announce.CompareAuthorizers(r.node, announced))
	if r.node.Witness() != 0 {
		out.addLogWait(announced)
	}
	if published.AwaitsLevel {
		out.addLevelProblem(r.node, announced)
	}
	for i := range out.Groups {
		out.addGroupProblems(&out.Groups[i])
	}

	r.addUnserved(out, published)
	r.addTransactions(out)
	out.addDisks(announced)
	now, _ := r.monitor.ClusterTime()
	out.addBackup(announced, announce.Uploader(r.monitor.BackupReports()), now)
}

// rejectedPeers returns the nodes that any live node rejects, with the reason.
func (r *Reporter) rejectedPeers(announced map[int32]*announce.Announcement) map[int32]finding.Reason {
	out := make(map[int32]finding.Reason)
	add := func(id int32, why finding.Reason) {
		if why.Kind == finding.TwoClusters || out[id].Kind != finding.TwoClusters { // a node unaware of the split brain advises a replacement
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

func (r *Reporter) nodeStatus(id int32, a *announce.Announcement, reg *fsm.CatalogNode) Node {
	n := Node{ID: id, Raft: r.node.Address(id), Broker: Broker{State: "unknown"}}
	if reg != nil {
		n.Kafka = reg.Listeners
		n.Admin = reg.Admin
		n.Incarnation = reg.Incarnation
		n.Rack = reg.Rack
		n.Membership = string(reg.State)
		n.Drained = reg.Drained
	}
	if n.Drained {
		n.Exchange = announce.ExchangeOf(id, r.monitor.LastAnnouncements())
	}
	if a == nil {
		return n
	}
	n.Alive = true
	n.Version = a.Version
	n.Problem = a.Problem
	n.Recovery = a.Recovery
	n.Rebuilds = a.Rebuilds
	n.ProblemKind = a.Reason().Kind
	n.Disk = a.Disk
	n.Sync = a.Sync
	n.Restore = a.Restore
	n.Segments = a.Segments
	if a.Clock.WallMs != 0 {
		n.ClockOffset = new(a.Clock.OffsetSeconds)
	}
	if n.Membership == string(fsm.NodeJoining) && n.Problem == "" {
		n.Problem = "joining: not a voter in every Raft group yet"
		n.ProblemKind = finding.NodeJoining
	}
	n.Broker = Broker{State: "down", Kind: a.Broker.Kind, Error: a.Broker.Error, Fault: a.Broker.Fault, Profile: a.Broker.Profile}
	if a.Broker.Up {
		n.Broker.State = "up"
	}
	return n
}

func groupStatus(id uint32, leader int32, announced map[int32]*announce.Announcement) Group {
	out := Group{Group: id, Leader: max(leader, 0)}
	var newest uint64
	for _, node := range slices.Sorted(maps.Keys(announced)) {
		rep := announced[node].Groups[id]
		if rep.Role == announce.RoleAway {
			continue
		}
		newest = max(newest, rep.AppliedIndex)
		out.Term = max(out.Term, rep.Term)
		out.Members = append(out.Members, Replica{Node: node, Role: rep.Role, Witness: announced[node].IsWitness(), Term: rep.Term, Commit: rep.CommitIndex,
			Applied: rep.AppliedIndex, Broker: rep.BrokerIndex, Trusted: rep.DurableIndex, LagReport: rep.LagReport, Slow: rep.Pace.Slow, recentLag: rep.RecentLag(),
			Quarantined: rep.Quarantines(), QuarantinedCount: rep.Table.Listed[replicastate.Quarantined].Len(),
			QuarantinedByTopic: rep.Table.Select(replicastate.State.IsQuarantined), Offline: rep.Reasons, stuck: rep.Stuck,
			copying: copyCause(announced[node], id)})
	}

	due := announce.DueIndex(id, announced)
	for i := range out.Members {
		m := &out.Members[i]
		m.overdue = m.Broker+fitness.FarBehind < due
		if m.Broker < newest {
			m.Lag = newest - m.Broker
		}
	}
	return out
}
