package monitor

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/sys/finding"
)

// BrokerReport is a node's report on its broker.
type BrokerReport struct {
	Up    bool      `json:"up"`
	Since time.Time `json:"since"`
	Error string    `json:"error,omitempty"`
	Kind  string    `json:"kind,omitempty"`
	// Fault is the kind of Error.
	Fault finding.Kind `json:"fault,omitempty"`
	// Witness is set on a voter that has no broker by design. Up is then always false.
	Witness bool `json:"witness,omitempty"`
	// Authorizer says whether the broker has an ACL authorizer, nil if that is not known yet.
	Authorizer *bool `json:"authorizer,omitempty"`
	// MissingAuthorizer says that it has none, and the cluster requires one. It is still a replica, but serves no client.
	MissingAuthorizer bool `json:"lacks_authorizer,omitempty"`
	// AuthorizerSettings says which of the authorizer's settings the broker has. Kafka hides their values. It is nil if
	// that is not known.
	AuthorizerSettings map[string]bool `json:"authorizer_settings,omitempty"`
	// ApacheKafka says that the broker accepts every certain batch.
	ApacheKafka bool `json:"apache_kafka,omitempty"`
	// Profile is nil until the broker has been up once.
	Profile *broker.Profile `json:"profile,omitempty"`
	// APIs are the broker's API keys, each with its lowest and highest version.
	APIs [][3]int16 `json:"apis,omitempty"`
	// MetadataVersion is the broker's metadata.version, 0 if it reports none.
	MetadataVersion int16 `json:"metadata_version,omitempty"`
	// Topics are some of Lockstep's topics on the broker, with the broker's own topic ids.
	Topics []topics.Bound `json:"topics,omitempty"`
}

// GroupReport is a node's report on its instance of a Raft group.
type GroupReport struct {
	Group uint32 `json:"group"`
	Role  string `json:"role"`
	Term  uint64 `json:"term"`
	// Leading is true if the node leads the group, and has applied every entry of earlier terms.
	Leading      bool   `json:"leading"`
	CommitIndex  uint64 `json:"commit"`
	AppliedIndex uint64 `json:"applied"` // the last entry with commands that the state machine has processed
	BrokerIndex  uint64 `json:"broker"`  // the broker has every entry up to this one
	DurableIndex uint64 `json:"trusted"` // the broker holds every entry up to this one on disk
	LagReport
	Pace PaceReport     `json:"-"` // see wireGroupReport
	Log  GroupLogReport `json:"-"` // see wireGroupReport
	// NotReady are the partitions that this leader cannot serve.
	NotReady    []fsm.TP `json:"not_ready,omitempty"`
	Quarantined []string `json:"quarantined,omitempty"` // "topic/partition: reason"
	// QuarantinedCount is not capped at maxOffline. It is not sent to peers.
	QuarantinedCount int `json:"-"`
	// Incomplete counts the partitions without a complete copy on the node's broker: quarantined,
	// being rebuilt, or not completely copied.
	Incomplete int `json:"unsound,omitempty"`
	// WrittenOff counts the incomplete partitions whose loss is accepted, or that are missing only unacknowledged records.
	WrittenOff int `json:"settled_partitions,omitempty"`
	// ReconciledIndex is the catalog index that the group's configuration matches, as its leader reports.
	ReconciledIndex uint64 `json:"settled,omitempty"`
	// Servers are the nodes in the group's configuration, as its leader reports them: true for
	// a voter.
	Servers map[int32]bool `json:"servers,omitempty"`
	// Offline are partitions that the node's broker cannot serve now, at most maxOffline.
	Offline []apply.PartitionStatus `json:"troubled,omitempty"`
	// Missing are the partitions that are incomplete on the node's broker. Read a peer's through MissingPartitions.
	Missing *MissingReport `json:"missing,omitempty"`
	// DueIndex is what the leader had applied fitness.MaxCompleteLag ago. It is 0 until a leader is heard.
	DueIndex uint64 `json:"due_index,omitempty"`
	// Adopted counts the partitions with adopted or restored records that Missing takes into account.
	Adopted int `json:"adopted,omitempty"`
	// Creating are those of NotReady that only wait for the leader's broker to create them.
	Creating partitionSet `json:"creating,omitempty"`
	// Throttled are the partitions whose transactional producers this follower asks the leader to throttle.
	Throttled partitionSet `json:"throttled,omitempty"`
	// Stuck is the first partition that keeps failing to open or to connect to the broker: "topic/partition: reason".
	Stuck string `json:"stuck,omitempty"`
	// Suspended says that the node serves nothing of the group, because its state has diverged.
	Suspended bool `json:"suspended,omitempty"`
}

// LagReport is how far a node's broker is behind the node's state machine of a group.
type LagReport struct {
	// LagBytes is the size of the entries that the broker does not have yet, as far as its node's Raft log still holds them.
	LagBytes int64 `json:"lag_bytes"`
	// LagSeconds is a lower bound for the age of the oldest entry that the broker does not have yet.
	LagSeconds float64 `json:"lag_seconds"`
	// QueuedBytes is the size of the batches that wait in memory for the broker.
	QueuedBytes int64 `json:"queued_bytes"`
	// QueuedBatches is the number of batches that wait in memory for the broker.
	QueuedBatches int64 `json:"queued_batches"`
	// GapOffsets is the number of offsets that the broker has yet to write of the gaps that a recovery or a restore has left.
	GapOffsets int64 `json:"gap_offsets,omitempty"`
	// CatchUpSeconds is the time until the broker has caught up with the leader. It is present only while the lag shrinks.
	CatchUpSeconds float64 `json:"catch_up_seconds_left,omitempty"`
}

// maxOffline bounds the offline partitions that an announcement lists: it is sent four times a second.
const maxOffline = 32

// incomplete reports whether a partition in this state has no complete replica on its broker for the near future. A connecting
// partition does not count, unless it is stuck.
func incomplete(s apply.State) bool {
	return s == apply.StateQuarantined || s == apply.StateRebuilding || s == apply.StateCopying
}

// How long a partition may stay in these states while its broker is up. After that it counts as
// incomplete, and leadership goes to another node.
const (
	maxOpening    = 10 * time.Second // the broker refuses the topic, such as for a colliding name
	maxConnecting = 30 * time.Second // the broker responds to health checks, but other requests hang or fail
	// maxCreating replaces maxOpening as long as no request has failed. A slow broker takes a long time to create many partitions,
	// and a leadership transfer would not help the group's other partitions.
	maxCreating = 2 * time.Minute
)

func stuck(p *apply.PartitionStatus, b BrokerReport) bool {
	state, waited := apply.State(p.State), min(time.Since(b.Since), time.Since(p.Since))
	if state == apply.StateOpening && !p.Fails(b.Since) {
		return b.Up && waited > maxCreating
	}
	return b.Up && (state == apply.StateOpening && waited > maxOpening || state == apply.StateConnecting && waited > maxConnecting)
}

// Announcement is what a node tells all others about its state, four times a second.
type Announcement struct {
	Node int32 `json:"node"`
	// Process is random for each process; Number counts its announcements. Of two announcements
	// from one process the higher number is the newer one.
	Process       string           `json:"boot"`
	Host          string           `json:"host,omitempty"`
	Number        uint64           `json:"number"`
	Incarnation   string           `json:"incarnation"`
	Place         string           `json:"place,omitempty"` // identifies the data_dir's location; see raftnode.Node.Place
	Moved         bool             `json:"moved,omitempty"`
	Version       string           `json:"version"`
	Stopping      bool             `json:"stopping,omitempty"`
	Problem       string           `json:"problem,omitempty"`
	RejectedPeers map[int32]string `json:"strangers,omitempty"`
	Broker        BrokerReport     `json:"broker"`
	Groups        []GroupReport    `json:"groups"`
	Recovery      *RecoveryReport  `json:"recovery,omitempty"`
	Rebuilds      []RebuildStatus  `json:"rebuilds,omitempty"` // at most maxRebuilds
	// ProblemKind and RejectedKinds go with Problem and RejectedPeers. Read them through Reason and Rejection.
	ProblemKind   finding.Kind           `json:"problem_kind,omitempty"`
	RejectedKinds map[int32]finding.Kind `json:"stranger_kinds,omitempty"`
	// Hears are the nodes from which the sender has an unexpired announcement, including itself.
	Hears []int32 `json:"hears,omitempty"`
	// Misses are the nodes whose announcements the receiver is asked to relay.
	Misses []int32 `json:"misses,omitempty"`
	// FormerTopics are topics on the broker that an earlier cluster wrote, at most maxFormerTopics.
	FormerTopics []string `json:"former_topics,omitempty"`
	// FeatureLevel is fsm.FeatureLevel of the node's build.
	FeatureLevel      int               `json:"feature_level,omitempty"`
	Findings          Findings          `json:"findings,omitzero"`
	RetentionSettings RetentionSettings `json:"keeping,omitzero"`
	Clock             ClockReport       `json:"clock,omitzero"`
	// Settings is configs.Config.Shared: one string is cheap to send, and only status reads it.
	Settings string `json:"settings,omitempty"`
	// MemberAddresses are what the members' hosts resolve to at this node, if allowed_clients needs them.
	MemberAddresses []netip.Addr `json:"member_addresses,omitempty"`
	Ports           Ports        `json:"ports,omitzero"`
	Traffic         Traffic      `json:"traffic,omitzero"`

	// Sync and RoundTrips, in seconds by peer, say how long a commit would take if this node led.
	Sync       *SyncReport       `json:"sync,omitempty"`
	RoundTrips map[int32]float64 `json:"round_trips,omitempty"`
	// Losses are the losses of leadership that this node has counted, by node.
	Losses map[int32]LossReport `json:"losses,omitempty"`

	Disk     *diskspace.Report `json:"disk,omitempty"`
	Backup   *BackupReport     `json:"backup,omitempty"`
	Restore  *RestoreReport    `json:"restore,omitempty"`
	Segments *SegmentsReport   `json:"segments,omitempty"`
	Floating *FloatingReport   `json:"floating,omitempty"`

	// Exchange says whether the node's broker is being exchanged. A witness sends none.
	Exchange *bool `json:"exchange,omitempty"`
	// HeardExchanges are the nodes whose last announcement reported a broker exchange. From this list, a restarted node learns about
	// the exchange of a node that is down.
	HeardExchanges []int32 `json:"heard_exchanges,omitempty"`

	ShareGroups []ShareGroupReport `json:"share_groups,omitempty"`
	Backlogs    []Backlog          `json:"backlogs,omitempty"`

	receivedAt time.Time // owned by the store
	noted      receipt   // owned by the store
}

// Ports are the Kafka ports of a node and its broker, as the node's configuration has them.
type Ports struct {
	Listeners map[string]string `json:"listeners,omitempty"` // the address that each listener binds
	Broker    []string          `json:"broker,omitempty"`    // the addresses at which the node reaches its broker
}

// receipt is the receiver's local metadata for an announcement.
type receipt struct {
	replicaProgress           // set only for a peer's announcement
	heardSince      time.Time // since when the node's announcements have arrived without a gap
	relayed         bool
}

// ParseAnnouncement reads an announcement that came from a node of a cluster with that many groups.
func ParseAnnouncement(payload []byte, from int32, groups int) (*Announcement, error) {
	a := new(Announcement)
	if err := json.Unmarshal(payload, a); err != nil {
		return nil, fmt.Errorf("read an announcement: %w", err)
	}
	return a, a.check(from, groups)
}

// check rejects a malformed announcement, so that readers can index Groups safely.
func (a *Announcement) check(from int32, groups int) error {
	if a.Node != from {
		return fmt.Errorf("an announcement of node %d came from node %d", a.Node, from)
	}
	if len(a.Groups) != groups {
		return fmt.Errorf("an announcement has %d Raft groups, but the cluster has %d", len(a.Groups), groups)
	}
	for i := range a.Groups {
		if a.Groups[i].Group != uint32(i) {
			return fmt.Errorf("an announcement has group %d in place %d", a.Groups[i].Group, i)
		}
	}
	return nil
}

// addOffline adds the offline partitions, the worst first.
func (rep *GroupReport) addOffline(all []apply.PartitionStatus, b BrokerReport) {
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b apply.PartitionStatus) int {
		bad := func(s string) int {
			if incomplete(apply.State(s)) {
				return 0
			}
			return 1
		}
		return cmp.Or(cmp.Compare(bad(a.State), bad(b.State)), cmp.Compare(a.TopicID, b.TopicID), cmp.Compare(a.Partition, b.Partition))
	})
	for i := range all {
		p := &all[i]
		if incomplete(apply.State(p.State)) || stuck(p, b) {
			rep.Incomplete++
		}
		if rep.Stuck == "" && p.Fails(b.Since) && stuck(p, b) {
			rep.Stuck = fmt.Sprintf("%s/%d: %s", p.Topic, p.Partition, p.Reason)
		}
		quarantined := apply.State(p.State) == apply.StateQuarantined
		if quarantined {
			rep.QuarantinedCount++
		}
		if len(rep.Offline) == maxOffline {
			continue
		}
		rep.Offline = append(rep.Offline, *p)
		if quarantined {
			rep.Quarantined = append(rep.Quarantined, fmt.Sprintf("%s/%d: %s", p.Topic, p.Partition, p.Reason))
		}
	}
}

// suspend reports every partition of a group as incomplete.
func (rep *GroupReport) suspend(g *raftnode.Group) {
	rep.Suspended, rep.Missing = true, &MissingReport{All: true}
	g.Read(func(s *fsm.Group) { rep.Incomplete = max(1, len(s.Partitions)) })
}

// offline says whether the report lists a partition as offline.
func (rep *GroupReport) offline(tp fsm.TP) bool {
	return slices.ContainsFunc(rep.Offline, func(p apply.PartitionStatus) bool { return p.TopicID == tp.Topic && p.Partition == tp.Partition })
}
