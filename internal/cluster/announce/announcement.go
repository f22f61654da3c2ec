package announce

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/sys/finding"
)

const (
	// Interval is the time between announcements. A change is sent at once, unless very many partitions are changing.
	Interval = 250 * time.Millisecond
	// Lifetime is how long an announcement is valid. If a leader's last announcement is older, clients are told that there is no
	// leader.
	Lifetime = 1500 * time.Millisecond
	// Overdue is the age at which a peer's announcement is requested from the other nodes. It is short enough for their response to
	// arrive before Raft's election timeout.
	Overdue = Interval * 3 / 2
)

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
	Rebuilds      []RebuildStatus  `json:"rebuilds,omitempty"`     // capped
	MissingKeys   MissingKeys      `json:"missing_keys,omitempty"` // read it through KeysMissingOn
	// ProblemKind and RejectedKinds go with Problem and RejectedPeers. Read them through Reason and Rejection.
	ProblemKind   finding.Kind           `json:"problem_kind,omitempty"`
	RejectedKinds map[int32]finding.Kind `json:"stranger_kinds,omitempty"`
	// Hears are the nodes from which the sender has an unexpired announcement, including itself.
	Hears []int32 `json:"hears,omitempty"`
	// Misses are the nodes whose announcements the receiver is asked to relay.
	Misses []int32 `json:"misses,omitempty"`
	// FormerTopics are topics on the broker that an earlier cluster wrote. The list is capped.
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

	Receipt Receipt `json:"-"`
}

// Receipt is what the receiver notes about an announcement. It does not change once the announcement is stored.
type Receipt struct {
	At         time.Time
	HeardSince time.Time // since when the node's announcements have arrived without a gap
	Relayed    bool      // it came through another node
	// Progress says for each Raft group how closely the sender's broker follows the receiver's state machine. It is empty in the
	// receiver's own announcement, and in one that was relayed.
	Progress []fitness.Progress
}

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

// ServesClients reports whether clients may be sent to the broker's node.
func (b BrokerReport) ServesClients() bool { return b.Up && !b.MissingAuthorizer }

// Ports are the Kafka ports of a node and its broker, as the node's configuration has them.
type Ports struct {
	Listeners map[string]string `json:"listeners,omitempty"` // the address that each listener binds
	Broker    []string          `json:"broker,omitempty"`    // the addresses at which the node reaches its broker
}

// Traffic is what a node's clients have done lately. A witness sends none.
type Traffic struct {
	Served  []string           `json:"served,omitempty"`  // the listeners that have had requests for partitions
	Awaited map[string][]int32 `json:"awaited,omitempty"` // by listener: the leaders of topics that clients keep asking for
}

// Findings are what a node's components report for status. They do not affect leadership.
type Findings struct {
	All []finding.Finding `json:"all,omitempty"`
}

// RetentionSettings holds a node's retention settings for consumer offsets and transactional ids. The catalog's leader applies them.
type RetentionSettings struct {
	Offsets          time.Duration `json:"offsets"`                // groups.offsets_retention
	TransactionalIDs int32         `json:"transactional_ids"`      // transactions.max_ids
	StateMemory      int           `json:"state_memory,omitempty"` // above it producers are evicted; 0: unknown
}

// Parse reads an announcement that came from a node of a cluster with that many groups.
func Parse(payload []byte, from int32, groups int) (*Announcement, error) {
	a := new(Announcement)
	if err := json.Unmarshal(payload, a); err != nil {
		return nil, fmt.Errorf("read an announcement: %w", err)
	}
	return a, a.Check(from, groups)
}

// Check rejects a malformed announcement, so that readers can index Groups safely.
func (a *Announcement) Check(from int32, groups int) error {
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

// IsWitness says whether the node has no broker by design. a may be nil.
func (a *Announcement) IsWitness() bool { return a != nil && a.Broker.Witness }

// NewerThan compares two announcements of one node; old may be nil.
func (a *Announcement) NewerThan(old *Announcement) bool {
	if old != nil && old.Process == a.Process {
		return a.Number > old.Number
	}
	return old == nil || a.Receipt.At.After(old.Receipt.At)
}

// Unexpired returns the valid announcements among all, and when the first of them expires.
func Unexpired(all map[int32]*Announcement) (map[int32]*Announcement, time.Time) {
	out := make(map[int32]*Announcement, len(all))
	var next time.Time
	for id, a := range all {
		until := a.Receipt.At.Add(Lifetime)
		if time.Until(until) <= 0 {
			continue
		}
		out[id] = a
		if next.IsZero() || until.Before(next) {
			next = until
		}
	}
	return out, next
}
