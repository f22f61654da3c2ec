package fsm

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/access"
	"lockstep/fsm/consumers"
	"lockstep/fsm/sharestate"
	"lockstep/fsm/txnids"
)

// CoordinatorSlots is the number of slots that consumer groups hash to (in Kafka
// offsets.topic.num.partitions).
const CoordinatorSlots = 50

// MaxPartitions is the most partitions of a topic. It bounds the memory that one entry can
// take on every node.
const MaxPartitions = 10_000

// CodeStaleCatalog is the code of an Open or Close whose proposer read an older catalog
// than the group has seen. No client ever sees it.
const CodeStaleCatalog = -1000

// TopicState is a step in a topic's life.
type TopicState string

// A topic is opening until every group has its partitions, then live. It is deleting until
// every group has closed them.
const (
	TopicOpening  TopicState = "opening"
	TopicLive     TopicState = "live"
	TopicDeleting TopicState = "deleting"
)

// CatalogTopic is a topic in the catalog.
type CatalogTopic struct {
	ID     uint64            `json:"id"`
	Name   string            `json:"name"`
	State  TopicState        `json:"state"`
	Groups []uint32          `json:"groups"` // the Raft group of each partition
	Opened int32             `json:"opened"` // how many partitions clients may see
	Config map[string]string `json:"config,omitempty"`

	Revision   uint64 `json:"revision,omitempty"`   // counts the changes of Config
	Configured uint64 `json:"configured,omitempty"` // the newest revision that every group has

	Adopted *Adopted `json:"adopted,omitempty"`  // the topic's logs when it was imported from brokers; nil if it was not
	KnownAs *KnownAs `json:"known_as,omitempty"` // the topic id and leader epochs that those brokers' clients have

	// From feature level 1 on.
	Replicas  int32 `json:"replicas,omitempty"`  // the highest replication factor that it has had; 0: all nodes
	Recreated bool  `json:"recreated,omitempty"` // a deleted topic had the same name

	Losses []Loss `json:"losses,omitempty"` // from MajorityLevel on; replaced, never modified

	Factor int32 `json:"factor,omitempty"` // shown to clients in place of Replicas; from DeclaredLevel on

	EpochOffset int32 `json:"epoch_offset,omitempty"` // added to the partitions' leader epochs; from RisingEpochsLevel on

	RestoredFrom string `json:"restored_from,omitempty"` // the name of the backup's restore point; from FinalEndsLevel on

	Replaces *Replaced `json:"replaces,omitempty"` // set until a topic that was adopted again is open; from ReadoptLevel on

	// From PauseLevel on.
	Pause          *Pause          `json:"pause,omitempty"`
	RestoreSources []RestoreSource `json:"restore_sources,omitempty"` // set if a restore has deleted the topic; see ForRestore
	LastBatches    LastBatches     `json:"last_batches,omitempty"`    // set while a restore deletes the topic, or until a restored one is open
}

// CatalogNode is a node in the catalog.
type CatalogNode struct {
	ID          int32             `json:"id"`
	Incarnation string            `json:"incarnation"` // the random id of its data_dir
	Rack        string            `json:"rack,omitempty"`
	Listeners   map[string]string `json:"listeners"` // advertised host:port by listener name
	Admin       string            `json:"admin,omitempty"`
	Raft        string            `json:"raft,omitempty"`

	State               NodeState `json:"state,omitempty"`
	JoinedLater         bool      `json:"later,omitempty"`  // not in the initial cluster; see RaftServer
	PreviousIncarnation string    `json:"former,omitempty"` // the last removed incarnation, which may not return
	Replace             bool      `json:"again,omitempty"`  // after it has left, a new incarnation is awaited
	StateIndex          uint64    `json:"since,omitempty"`  // when State last changed

	// From WitnessLevel on.
	Witness     bool   `json:"witness,omitempty"`       // a voter without a broker
	Excused     bool   `json:"excused,omitempty"`       // the Raft logs are trimmed without waiting for its broker
	ExcuseIndex uint64 `json:"excused_since,omitempty"` // Raft index at which Excused was set

	Drained bool `json:"drained,omitempty"` // it leads only if no other node can; from MajorityLevel on

	// Additional says that the node enlarges the cluster and replaces no member, even if an earlier node had its id. It is set from
	// RisingEpochsLevel on, until the node has joined.
	Additional bool `json:"additional,omitempty"`
}

// CoordinatorSlot says which node coordinates the consumer groups of a slot. The epoch
// grows with every change: a commit that was accepted in an older epoch is refused.
type CoordinatorSlot struct {
	Node  int32 `json:"node"`
	Epoch int64 `json:"epoch"`
}

// Catalog is the cluster's metadata, replicated in Raft group 0. Topics and nodes are never modified in
// place, so readers may keep pointers to them. Consumer groups are modified in place.
type Catalog struct {
	Version      uint64 // index of the last change, for readers' caches
	Nodes        map[int32]*CatalogNode
	Topics       map[uint64]*CatalogTopic // written only by PutTopic and RemoveTopic
	names        topicNames
	counters     counters
	Coordinators []CoordinatorSlot     // empty until first assigned
	Consumers    *consumers.State      // never nil; modified in place
	Rebuilds     map[uint64]int32      // by topic id, the node that holds the rebuild lock; replaced, never modified
	Access       *Access               // never nil; modified in place
	Transactions *txnids.Transactions  // never nil; modified in place
	Placements   map[uint32]*Placement // the nodes of each group; nil: every node has every group; replaced, never modified

	FeatureLevel int       // supported by every member
	TopicSeed    TopicSeed // 0 at feature level 0
	HashKey      string    // a secret; keys the hashes of records that nodes show
	Adoption     Adoption
	Defaults     Defaults
	Backup       BackupNotes
	Lost         LostRanges // from LostRangesLevel on; replaced, never modified
	Authorizer   Authorizer // from AuthorizerLevel on

	entry entry // the Raft entry being applied
}

type topicNames struct {
	ids        map[string]uint64
	deleted    []string                // the newest last
	remembered map[string]DeletedTopic // by name; from RisingEpochsLevel on
	finalEnds  []FinalEnds             // the newest last; from FinalEndsLevel on
	reserved   reservations

	index topicIndex
	// deletedIDs caches DeletedIDs. It is atomic because readers fill it, and they hold only a read lock.
	deletedIDs atomic.Pointer[map[[16]byte]bool]
}

type entry struct {
	term       uint64
	stateEpoch sharestate.StateEpoch
}

// counters give out numbers that must never repeat.
type counters struct {
	nextTopic        uint64
	nextProducer     int64
	coordinatorEpoch int64
	proposalNumbers  [CoordinatorSlots]int64 // the highest applied so far, by slot
}

func newCatalog() *Catalog {
	return &Catalog{
		Nodes:        make(map[int32]*CatalogNode),
		Topics:       make(map[uint64]*CatalogTopic),
		names:        topicNames{ids: make(map[string]uint64), index: newTopicIndex(), reserved: reservations{make(map[uint64]string), make(map[uint64][]*AdoptGroups)}},
		counters:     counters{nextTopic: 1, nextProducer: ClientProducerBase},
		Consumers:    consumers.New(),
		Rebuilds:     make(map[uint64]int32),
		Access:       access.New(),
		Transactions: txnids.New(),
	}
}

// CreateTopic creates a topic. Its partitions are spread over the cluster's Raft groups.
// Each topic starts at another group.
type CreateTopic struct {
	Name       string            `json:"name"`
	Partitions int32             `json:"partitions"`
	Groups     uint32            `json:"groups"` // number of groups of the cluster
	Config     map[string]string `json:"config,omitempty"`
	// Replicas is CatalogTopic.Replicas. Only from feature level 1 on.
	Replicas int32 `json:"replicas,omitempty"`
}

// TopicOpened records that the groups have opened a topic's first Partitions partitions.
type TopicOpened struct {
	Topic      uint64 `json:"topic"`
	Partitions int32  `json:"partitions"`
}

// DeleteTopic starts the deletion of a topic.
type DeleteTopic struct {
	Topic uint64 `json:"topic"`
	// Term is the highest term of the cluster's Raft groups, which the catalog cannot know. From RisingEpochsLevel on.
	Term uint64 `json:"term,omitempty"`
	// ForRestore is set by a restore that will write the topic again. From PauseLevel on.
	ForRestore *ForRestore `json:"for_restore,omitempty"`
}

// TopicClosed records that every group has closed a topic.
type TopicClosed struct {
	Topic uint64 `json:"topic"`
	// Ends is FinalEnds.Ends. From FinalEndsLevel on.
	Ends []int64 `json:"ends,omitempty"`
}

// CreatePartitions raises a topic's number of partitions.
type CreatePartitions struct {
	Topic  uint64 `json:"topic"`
	Total  int32  `json:"total"`
	Groups uint32 `json:"groups"`
}

// RegisterNode adds a node, or updates its addresses. It is rejected if the node is registered with another incarnation,
// because the node has then lost its disk.
type RegisterNode struct {
	Node CatalogNode `json:"node"`
}

// TopicByName returns the topic with that name, nil if there is none.
func (c *Catalog) TopicByName(name string) *CatalogTopic {
	id, ok := c.names.ids[name]
	if !ok {
		return nil
	}
	return c.Topics[id]
}

// DeletedName reports whether name is among the remembered names of deleted topics.
func (c *Catalog) DeletedName(name string) bool { return slices.Contains(c.names.deleted, name) }

// WasDeleted says whether a topic existed, was deleted, and was closed by every group.
func (c *Catalog) WasDeleted(topic uint64) bool {
	return topic < c.counters.nextTopic && c.Topics[topic] == nil
}

func (c *Catalog) apply(index uint64, clockMs int64, args any) Result {
	var r Result
	changed := true
	switch a := args.(type) {
	case *PlaceGroup:
		r, changed = c.placeGroup(index, a)
	case *RaiseFeatureLevel:
		r, changed = c.raiseFeatureLevel(a)
	case *CreateTopic:
		r = c.createTopic(a)
	case *TopicOpened:
		r, changed = c.topicOpened(a)
	case *DeleteTopic:
		r, changed = c.deleteTopic(a, clockMs)
	case *TopicClosed:
		r, changed = c.topicClosed(a)
	case *CreatePartitions:
		r = c.createPartitions(a)
	case *ReassignTopic:
		r = c.reassignTopic(a)
	case *AllocateProducers:
		r = c.allocateProducers(a)
		changed = false
	case *AssignCoordinators:
		changed = c.assignCoordinators(a)
	case *TakeRebuild:
		r, changed = c.takeRebuild(a)
	case *EndRebuild:
		changed = c.endRebuild(a)
	case *AcceptLoss:
		r = c.acceptLoss(Loss(*a))
	case *EndLoss:
		changed = c.endLoss(Loss(*a))
	case *LoseOffsets:
		r, changed = c.loseOffsets(Loss(*a))
	case *AlterTopicConfig:
		r, changed = c.alterTopicConfig(a)
	case *PauseTopic:
		r = c.pauseTopic(a)
	case *TopicConfigured:
		r, changed = c.topicConfigured(a)
	case *ReplaceDefaults:
		r = c.replaceDefaults(a.Defaults)
	default:
		r, changed = c.applyAdoption(index, clockMs, args)
	}
	if changed && r.Verdict == Done {
		c.Version = index
	}
	return r
}

// applyAdoption applies the commands of migrations, backups and restores, and passes the others on.
func (c *Catalog) applyAdoption(index uint64, clockMs int64, args any) (r Result, changed bool) {
	switch a := args.(type) {
	case *ReserveTopic:
		return c.reserveTopic(a), false
	case *BackupNotes:
		return c.noteBackup(*a), false
	case *AdoptGroups:
		return c.bufferAdoptedGroups(a), false
	case *AdoptTopic:
		return c.adoptTopic(a, clockMs), true
	}
	return c.applyMembers(index, args)
}

func rejected(code int16, format string, args ...any) Result {
	return Result{Verdict: Rejected, Code: code, Message: fmt.Sprintf(format, args...)}
}

func (c *Catalog) createTopic(a *CreateTopic) Result {
	if t := c.TopicByName(a.Name); t != nil {
		if t.State == TopicDeleting {
			return rejected(kerr.TopicAlreadyExists.Code, "topic %q is being deleted", a.Name)
		}
		r := rejected(kerr.TopicAlreadyExists.Code, "topic %q already exists", a.Name)
		r.Topic = t.ID
		return r
	}
	if a.Name == "" || a.Partitions < 1 || a.Groups < 1 {
		return rejected(kerr.InvalidPartitions.Code, "a topic needs a name and at least one partition")
	}
	if a.Partitions > MaxPartitions {
		return rejected(kerr.InvalidPartitions.Code, "a topic has at most %d partitions", MaxPartitions)
	}
	if a.Replicas < 0 {
		return rejected(kerr.InvalidReplicationFactor.Code, "a topic has at least one replica")
	}
	if other := c.CollidingTopic(a.Name); other != "" {
		return rejected(kerr.InvalidTopicException.Code, "topic %q collides with %q: '.' and '_' are the same in metric names", a.Name, other)
	}
	t := &CatalogTopic{
		ID: c.counters.nextTopic, Name: a.Name, State: TopicOpening,
		Config: a.Config, Replicas: a.Replicas, Recreated: slices.Contains(c.names.deleted, a.Name),
		EpochOffset: c.epochOffset(a.Name, 0),
	}
	t.Groups = c.spread(nil, t.ID, a.Partitions, a.Groups)
	c.counters.nextTopic++
	c.unreserve(a.Name)
	c.PutTopic(t)
	c.setWaiting(c.Adoption.Waiting)
	return Result{Topic: t.ID}
}

// edit replaces a topic by a changed copy.
func (c *Catalog) edit(t *CatalogTopic, f func(*CatalogTopic)) {
	cp := *t
	f(&cp)
	c.PutTopic(&cp)
}

func (c *Catalog) topicOpened(a *TopicOpened) (Result, bool) {
	t := c.Topics[a.Topic]
	if t == nil || t.State == TopicDeleting || a.Partitions <= t.Opened || int(a.Partitions) > len(t.Groups) {
		return Result{}, false
	}
	c.edit(t, func(t *CatalogTopic) {
		t.Opened = a.Partitions
		t.Replaces = nil
		t.LastBatches = nil
		if int(t.Opened) == len(t.Groups) {
			t.State = TopicLive
		}
	})
	return Result{}, true
}

func (c *Catalog) deleteTopic(a *DeleteTopic, clockMs int64) (Result, bool) {
	t := c.Topics[a.Topic]
	if t == nil {
		return rejected(kerr.UnknownTopicOrPartition.Code, "no such topic"), false
	}
	if t.State == TopicDeleting {
		return Result{}, false
	}
	if a.ForRestore != nil && !a.ForRestore.holds(t) {
		return rejected(CodeStaleRevision, "the topic has changed since its producers were paused"), false
	}
	c.edit(t, func(t *CatalogTopic) {
		t.State = TopicDeleting
		if a.ForRestore != nil {
			t.RestoreSources = a.ForRestore.Sources
			t.LastBatches = a.ForRestore.LastBatches
		}
	})
	c.rememberDeleted(t, a.Term)
	c.Consumers.DeleteTopic(c.consumersEnv(clockMs), t.ID, len(t.Groups))
	return Result{}, true
}

func (c *Catalog) topicClosed(a *TopicClosed) (Result, bool) {
	t := c.Topics[a.Topic]
	if t == nil || t.State != TopicDeleting {
		return Result{}, false
	}
	if len(a.Ends) > 0 && c.FeatureLevel < FinalEndsLevel {
		return belowFinalEndsLevel(), false
	}
	c.rememberEnds(t, a.Ends)
	c.RemoveTopic(t.ID)
	c.noteDeletedName(t.Name)
	if t.RestoreSources != nil {
		c.awaitRestore(t.Name)
	}
	c.dropRebuild(t.ID)
	c.forgetLost(t.ID)
	return Result{}, true
}

func (c *Catalog) createPartitions(a *CreatePartitions) Result {
	t := c.Topics[a.Topic]
	if t == nil || t.State == TopicDeleting {
		return rejected(kerr.UnknownTopicOrPartition.Code, "no such topic")
	}
	if int(a.Total) <= len(t.Groups) {
		return rejected(kerr.InvalidPartitions.Code, "topic %q has %d partitions already, not less than %d", t.Name, len(t.Groups), a.Total)
	}
	if a.Total > MaxPartitions {
		return rejected(kerr.InvalidPartitions.Code, "a topic has at most %d partitions", MaxPartitions)
	}
	if a.Groups < 1 {
		return rejected(kerr.InvalidRequest.Code, "the cluster has no Raft groups")
	}
	c.edit(t, func(t *CatalogTopic) {
		t.Groups = c.spread(t.Groups, t.ID, a.Total, a.Groups)
		t.State = TopicOpening
	})
	return Result{}
}

// NewestTopic returns the highest id that a topic ever had, 0 if there was none.
func (c *Catalog) NewestTopic() uint64 { return c.counters.nextTopic - 1 }
