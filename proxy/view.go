package proxy

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// View is an immutable snapshot of the cluster metadata that clients see, from the catalog.
type View struct {
	ClusterID  string
	Self       int32
	Controller int32  // a live node; -1 if none is known
	Nodes      []Node // every member with a broker, by ascending id; one that is being replaced is not alive
	Witness    bool   // the cluster also has a witness: a voting member without a broker, hidden from clients
	Topics     Topics
	Replicas   int32 // how many nodes hold a new partition, a witness included

	// Coordinator is the node that coordinates all consumer groups: the catalog's leader. It is -1
	// if there is none, if that is the witness, or if the catalog is below fsm.MinServingLevel.
	Coordinator int32
	// MetadataVersion is the lowest metadata.version of the brokers, 0 if none names one.
	MetadataVersion int16
	// Transactions is set if producers may begin transactions. Otherwise NoTransactions is the reason to show to users, or empty
	// while this node does not know yet.
	Transactions   bool
	NoTransactions string
	// SecondProtocol is set if every member serves the second transaction protocol (KIP-890).
	SecondProtocol bool

	// Starting is why this node has not finished its start, or empty. Until then the View may lack any member, topic or feature.
	// Once it is empty, it stays so while the process runs.
	Starting string
	Expected ExpectedNodes

	// CatalogReady says that this node has heard from the catalog's leader lately. Otherwise a
	// topic that it does not know may exist.
	CatalogReady bool
	// Contact says whether this node reaches the others.
	Contact Contact
	// SilentFailures counts how often a node has stopped responding without closing its connections. It rises when the
	// others lead in that node's place.
	SilentFailures uint64
	// Growing lists, sorted, the topics whose new partitions are still being created. Topics lacks these partitions, but another
	// node may already show them.
	Growing  []string
	Adoption Adoption
}

// ExpectedNodes are about to become members, and are not among the View's Nodes yet.
type ExpectedNodes struct {
	Nodes       []int32 // founders that have not registered in the catalog, and nodes that are joining; by ascending id
	Registering bool    // such a founder is up, so its registration may be committed already
}

// HasNode reports whether a node is among Nodes.
func (v *View) HasNode(id int32) bool {
	return slices.ContainsFunc(v.Nodes, func(n Node) bool { return n.ID == id })
}

// Adoption lists the brokers' topics from before Lockstep that the cluster has not adopted yet.
type Adoption struct {
	Unlisted bool     // any topic may exist: the initial topic listing of the brokers is not complete
	Waiting  []string // sorted
	// Transactional says that transactional producers were adopted with a broker.
	Transactional bool
	// Rewritten has, by name, the waiting topics that clients know from before.
	Rewritten map[string]RewrittenTopic

	// The ids of the waiting topics are not known, but they are none of the following.
	OwnIDPrefix [8]byte           // begins every id that the cluster has chosen; zero while topics have no ids
	DeletedIDs  map[[16]byte]bool // of recently deleted topics
}

// RewrittenTopic is a topic that is written or adopted again under its clients. They must see it as offline, and never as deleted.
// Clients such as franz-go would begin their sequences again, and the new partitions would drop their batches as retries.
type RewrittenTopic struct {
	KafkaID    [16]byte
	Partitions int
}

func (a *Adoption) isRewritten(id [16]byte) bool {
	for _, t := range a.Rewritten {
		if t.KafkaID == id {
			return true
		}
	}
	return false
}

// IsDeleted reports whether an id is known to be that of a deleted topic.
func (a *Adoption) IsDeleted(id [16]byte) bool { return a.DeletedIDs[id] && !a.isRewritten(id) }

// Awaits reports whether a topic is not in the View, and may be adopted.
func (v *View) Awaits(topic string) bool {
	_, waiting := slices.BinarySearch(v.Adoption.Waiting, topic)
	return (waiting || v.Adoption.Unlisted) && v.Topics.Named(topic) == nil
}

// MayLack reports whether a topic, or a partition of it, may exist although the View lacks it. Clients then get a
// retriable error: after UNKNOWN_TOPIC_OR_PARTITION they would drop records, or create the topic.
func (v *View) MayLack(topic string) bool { return !v.CatalogReady || v.Awaits(topic) }

// MayLackID is MayLack for a topic that is named by its id.
func (v *View) MayLackID(id [16]byte) bool {
	a := &v.Adoption
	if a.isRewritten(id) {
		return true
	}
	own := a.OwnIDPrefix != [8]byte{} && a.OwnIDPrefix == [8]byte(id[:8])
	adopting := a.Unlisted || len(a.Waiting) > 0
	return !v.CatalogReady || adopting && !own && !a.DeletedIDs[id]
}

// Contact is how well a node is connected with the others, from best to worst.
type Contact uint8

const (
	// InTouch is a node that follows the catalog's leader, or takes part in its election.
	InTouch Contact = iota
	// CatalogOutOfReach is a node that hears of the catalog's leader only through others. It
	// knows nodes and leaders, but no new topics.
	CatalogOutOfReach
	// CutOff is a node that hears no majority. Its View has the leaders that it last knew, and
	// all other members as alive, so that clients go there.
	CutOff
)

// Node is a member as clients see it.
type Node struct {
	ID        int32
	Rack      string
	Alive     bool                // and its broker is up, unless no broker is
	Listeners map[string]Endpoint // advertised, by listener name
	// Bypassed is set only for this node: it is cut off and leads nothing, and the others may be serving without it.
	Bypassed bool
}

// Endpoint is a host and port that clients dial.
type Endpoint struct {
	Host string
	Port int32
}

// Topic is a replicated topic, with the settings that the catalog has.
type Topic struct {
	ID         uint64
	KafkaID    [16]byte // the id that clients know; zeros at feature level 0
	Name       string
	Config     map[string]string
	Partitions []Partition
	// Epochs are the leader epochs that an adopted topic had on its broker, by partition.
	Epochs []int32
	// EpochOffset is added to all leader epochs, so that they are above those of an earlier topic with this name.
	EpochOffset int32
	// Imported is set if the topic was adopted or restored, so its records may be those of that earlier topic.
	Imported bool
	// Recreated is set if a deleted topic had the same name.
	Recreated bool

	// Before returns a partition's previous config while a config change is in progress, and false once Config applies to it. It
	// is nil if Config applies to all partitions.
	Before func(partition int32) (map[string]string, bool)
}

// Partition is the state of one partition.
type Partition struct {
	Leader   int32   // -1 if there is none that clients can trust
	Replicas []int32 // members that hold it
	ISR      []int32 // the in-sync replicas among them

	// Shown is nil unless the topic's replication factor is below the number of Replicas.
	Shown *ShownReplicas
	// MostRequired caps min.insync.replicas, as the replication factor does in Kafka. 0 is no cap.
	MostRequired int

	// NextLeader is the node that leads a new partition as soon as its broker has created it, else 0. Leader is -1 until then.
	NextLeader int32

	// EpochRise is how far the leader epoch is above that of the batches. It is 0 until the cluster's epochs rise. Without a leader
	// it is that of the latest one.
	EpochRise int32

	// A witness is in neither list, but its Raft log keeps every record until the brokers have it.
	WitnessIsReplica bool // the creator asked for more replicas than Replicas has
	WitnessInSync    bool

	// Full is set if at least half of the partition's running brokers are low on disk space.
	Full bool
	// AwaitsCopy is set if a replica that new records need is being copied, and its node has no room for more of them.
	AwaitsCopy bool
}

// ShownLeader returns the leader that clients are told, -1 if none. As in Kafka a new partition has one at once: some clients
// reject a whole Metadata response for one partition without a leader.
func (p *Partition) ShownLeader() int32 {
	if p.NextLeader != 0 {
		return p.NextLeader
	}
	return p.Leader
}

// ShownReplicas are those of a partition's replicas that clients see. Nothing but responses depends on them.
type ShownReplicas struct{ Replicas, ISR []int32 }

// AsShown returns the replicas and the in-sync replicas that clients see.
func (p *Partition) AsShown() (replicas, isr []int32) {
	if p.Shown == nil {
		return p.Replicas, p.ISR
	}
	return p.Shown.Replicas, p.Shown.ISR
}

// Copies counts the in-sync replicas, and all that min.insync.replicas may require. Both include a witness.
func (p *Partition) Copies() (inSync, all int) {
	inSync = len(p.ISR)
	all = len(p.Replicas)
	if p.WitnessInSync {
		inSync++
	}
	if p.WitnessIsReplica {
		all++
	}
	if p.MostRequired > 0 {
		all = min(all, p.MostRequired)
	}
	return inSync, all
}

// MaxReplicas is the highest replication factor of a new topic. A witness counts, because
// applications ask for three.
func (v *View) MaxReplicas() int {
	if v.Witness {
		return len(v.Nodes) + 1
	}
	return len(v.Nodes)
}

// TopicSpec describes a topic to create.
type TopicSpec struct {
	Name       string
	Partitions int32
	Replicas   int32 // that clients are shown; 0: all
	Config     map[string]string
	Auto       bool // auto-created, with all defaults
}

// Leads reports whether clients may take this node for a partition's leader: it leads the Raft
// group, and its broker has every committed batch of the partition.
func (v *View) Leads(t *Topic, partition int32) bool {
	return t.Has(partition) && t.Partitions[partition].Leader == v.Self
}

// Creates reports whether this node leads a partition as soon as its broker has created it.
func (v *View) Creates(t *Topic, partition int32) bool {
	return t.Has(partition) && t.Partitions[partition].NextLeader == v.Self
}

// NoTopicID stands for no id in requests and responses.
var NoTopicID [16]byte

// HasID reports whether the topic of this name has this id.
func (v *View) HasID(name string, id [16]byte) bool {
	t := v.Shown(name)
	return t != nil && t.KafkaID == id
}

// Has reports whether the topic exists and has the partition.
func (t *Topic) Has(partition int32) bool {
	return t != nil && partition >= 0 && int(partition) < len(t.Partitions)
}

// Leaderless counts the partitions that no node serves.
func (t *Topic) Leaderless() (n int) {
	for i := range t.Partitions {
		if t.Partitions[i].Leader < 0 {
			n++
		}
	}
	return n
}

// AdoptedEpoch returns the leader epoch that a partition had on its broker, or -1 if it was not adopted.
func (t *Topic) AdoptedEpoch(partition int32) int32 {
	if t == nil || partition < 0 || int(partition) >= len(t.Epochs) {
		return -1
	}
	return t.Epochs[partition]
}

// BatchEpoch returns the leader epoch of a partition's fetched batches. It never changes, because committed records are never
// truncated, and it is not above the leader epoch of any node's Metadata.
func (t *Topic) BatchEpoch(partition int32) int32 {
	if t == nil {
		return 0
	}
	return max(0, t.AdoptedEpoch(partition)) + t.EpochOffset
}

// LeaderEpoch returns the epoch of an existing partition's leader, or -1 for none. An epoch that rises has only one leader.
func (t *Topic) LeaderEpoch(partition int32) int32 {
	if rise := t.Partitions[partition].EpochRise; rise > 0 {
		return int32(min(int64(t.BatchEpoch(partition))+int64(rise), math.MaxInt32))
	}
	return t.AdoptedEpoch(partition)
}

// At names one of the topic's partitions.
func (t *Topic) At(partition int32) TopicPartition {
	return TopicPartition{Topic: t.ID, Partition: partition}
}

// Serves returns a topic, and 0 if this node serves the partition, else the error for clients.
func (v *View) Serves(topic string, partition int32) (*Topic, int16) {
	t := v.Topics.Named(topic)
	switch {
	case !t.Has(partition) && v.MayLack(topic): // clients ask Metadata again
		return nil, kerr.NotLeaderForPartition.Code
	case !t.Has(partition):
		return nil, kerr.UnknownTopicOrPartition.Code
	case !v.Leads(t, partition):
		return t, kerr.NotLeaderForPartition.Code
	}
	return t, 0
}

// StillLeads reports whether the View has the same topic with its partition led by this node. A
// topic that was deleted and created again is another one.
func (v *View) StillLeads(t *Topic, partition int32) bool {
	now := v.Topics.Named(t.Name)
	return now != nil && now.ID == t.ID && v.Leads(now, partition)
}

// MissingTopic returns the admin APIs' error for a topic that the View lacks. NOT_CONTROLLER makes admin clients retry.
func (v *View) MissingTopic(name string) *KafkaError {
	if !v.CatalogReady {
		return Errorf(kerr.NotController, "this node has not heard from the catalog's leader yet")
	}
	if v.Awaits(name) {
		return Errorf(kerr.NotController, "a broker may hold this topic, and it is not adopted yet: lockstep adopt lists such topics")
	}
	return Errorf(kerr.UnknownTopicOrPartition, "there is no such topic")
}

// LiveNodes returns the nodes that clients of a listener are shown.
func (v *View) LiveNodes(listener string) map[int32]Endpoint {
	nodes := make(map[int32]Endpoint, len(v.Nodes))
	for _, n := range v.Nodes {
		if ep, ok := n.Listeners[listener]; ok && n.Alive {
			nodes[n.ID] = ep
		}
	}
	return nodes
}
