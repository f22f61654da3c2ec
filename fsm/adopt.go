package fsm

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
	"lockstep/fsm/partlog"
)

// A topic that brokers held before Lockstep is adopted: its partitions start with the offsets, log start offset and hash of the
// existing log. Nodes compare, copy and hash its records as if the applier had written them from offset 0: with its producer
// id, epoch 0, and the offset modulo 2^31 as the sequence. The broker that held the records keeps its own bytes; see
// partlog.AsCommitted.

// MaxAdoptedHashPoints limits an adopted partition's hash points, because every Open carries them.
const MaxAdoptedHashPoints = 16

// maxReserved is the most topic ids that may be reserved at a time.
const maxReserved = 10_000

// CodeNotReserved is the code of an AdoptTopic whose topic id is not reserved for its name.
// No client ever sees it.
const CodeNotReserved = -1002

// Adopted describes a topic at the time of its adoption. It is never modified.
type Adopted struct {
	// Sources are the ids of the source brokers' replicas, which are adopted; internal/replica/foreigntopics makes and
	// reads them. Each has exactly the logs in Partitions.
	Sources []string `json:"holders"`
	// Discard are the ids of diverging replicas that the operator gave up. Their brokers may delete them.
	Discard    []string           `json:"discard,omitempty"`
	Partitions []AdoptedPartition `json:"partitions"`
	// Transactions says that the logs have had transactions. The source brokers keep their bytes and the others get flat copies,
	// so no hash describes the adopted part. It needs TransactionLevel.
	Transactions bool `json:"transactions,omitempty"`
	// OwnProducers says that the Senders may have producer ids of this cluster, which has had the topic before. It needs ReadoptLevel.
	OwnProducers bool `json:"own_producers,omitempty"`
}

// Unhashed returns the offset below which no hash describes a partition's log, and brokers differ in
// their batches.
func (a *Adopted) Unhashed(partition int32) int64 {
	if p := a.partition(partition); p != nil && a.Transactions {
		return p.End
	}
	return 0
}

// GapsEnd returns AdoptedPartition.GapsEnd. a may be nil.
func (a *Adopted) GapsEnd(partition int32) int64 {
	if p := a.partition(partition); p != nil {
		return p.GapsEnd
	}
	return 0
}

// String returns the description as JSON.
func (a *Adopted) String() string {
	if a == nil {
		return "-"
	}
	return string(mustJSON(a))
}

// AdoptedPartition describes one partition's log at the time of the adoption.
type AdoptedPartition struct {
	Start      int64               `json:"start"`
	End        int64               `json:"end"`
	Hash       uint64              `json:"hash"` // of [Start, End), with the applier's identity
	Last       partlog.Header      `json:"last"` // Count is 0 if the last batch is not known
	HashPoints []partlog.HashPoint `json:"checkpoints,omitempty"`
	// Senders are producers' last batches, kept to deduplicate retries once the partition is open. They need WitnessLevel.
	Senders []AdoptedBatch `json:"senders,omitempty"`
	// GapsEnd is the offset after the last gap of a log that is not compacted, or 0. lockstep leave makes such gaps of an earlier
	// cluster's fillers. It needs AdoptedGapsLevel.
	GapsEnd int64 `json:"gaps_end,omitempty"`
	// ReservedEnd is Partition.ReservedEnd, for a log whose consumers may have read beyond End. It needs ReservedOffsetsLevel.
	ReservedEnd int64 `json:"reserved_end,omitempty"`
}

// AdoptedGapsLevel is the feature level from which a log with gaps is adopted, although it is not compacted.
const AdoptedGapsLevel = 12

// HasGaps reports whether one of the partitions needs AdoptedGapsLevel.
func HasGaps(partitions []AdoptedPartition) bool {
	return slices.ContainsFunc(partitions, func(p AdoptedPartition) bool { return p.GapsEnd > 0 })
}

// ReserveTopic reserves the id of a topic before its adoption. The hash of the topic's logs
// depends on that id.
type ReserveTopic struct {
	Name string `json:"name"`
	// Topic is the id under which the logs were hashed before the cluster began. If it cannot be had, the next one is
	// reserved. From ChosenTopicLevel on.
	Topic uint64 `json:"topic,omitempty"`
	// Replaces is the topic that has the name now, and is to be adopted again. From ReadoptLevel on.
	Replaces uint64 `json:"replaces,omitempty"`
}

const (
	// ChosenTopicLevel is the feature level from which a takeover chooses its topics' ids.
	ChosenTopicLevel = 11
	// MaxChosenTopic is the highest id that it may choose.
	MaxChosenTopic = 1 << 30
)

// reservations are by topic id.
type reservations struct {
	names  map[uint64]string
	groups map[uint64][]*AdoptGroups
}

// AdoptTopic adds a topic that brokers already hold, under an id that ReserveTopic
// reserved.
type AdoptTopic struct {
	Topic   uint64            `json:"topic"`
	Name    string            `json:"name"`
	Groups  uint32            `json:"groups"` // number of groups of the cluster
	Config  map[string]string `json:"config,omitempty"`
	Adopted *Adopted          `json:"adopted"`
	// Offsets are the consumer groups' committed offsets at the broker whose copy is
	// adopted.
	Offsets []AdoptedOffset `json:"offsets,omitempty"`

	// From WitnessLevel on.
	KnownAs      *KnownAs `json:"known_as,omitempty"`
	LastProducer int64    `json:"last_producer,omitempty"` // the highest client producer id in the topic's logs

	GroupConfigs []consumers.GroupConfig `json:"group_configs,omitempty"` // from ShareLevel on

	Factor int32 `json:"factor,omitempty"` // CatalogTopic.Factor; from DeclaredLevel on

	// EpochOffset is the lowest CatalogTopic.EpochOffset, for a topic whose clients knew another cluster. From RisingEpochsLevel on.
	EpochOffset int32 `json:"epoch_offset,omitempty"`

	RestoredFrom string `json:"restored_from,omitempty"` // CatalogTopic.RestoredFrom; from FinalEndsLevel on

	// Replaces is set if a topic is adopted again. Config, KnownAs and the like then come from that topic. From ReadoptLevel on.
	Replaces *Replaced `json:"replaces,omitempty"`

	// WasInUse says that a restore has deleted a topic of this name under its clients. From PauseLevel on.
	WasInUse bool `json:"was_in_use,omitempty"`
	// Continues names that topic, so that its producers' retries are recognized. From PauseLevel on.
	Continues *Continued `json:"continues,omitempty"`
}

// AdoptedOffset is an offset that a consumer group had committed.
type AdoptedOffset struct {
	Group     []byte `json:"group"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  []byte `json:"metadata,omitempty"`
	// Share marks Offset as a share group's start offset, which may be -1. From ShareLevel on.
	Share bool `json:"share,omitempty"`
}

// problem says why the description is invalid, or returns "".
func (a *AdoptedPartition) problem() string {
	switch {
	case a.Start < 0 || a.End < a.Start || a.End > 1<<62:
		return "its offsets are not in order"
	case !mayReserve(a.End, a.ReservedEnd):
		return "it reserves too many offsets"
	case !a.lastBatchFits():
		return "its last batch is not where it ends"
	case len(a.HashPoints) > MaxAdoptedHashPoints:
		return "it has too many hash points"
	}
	before := a.Start - 1
	for _, c := range a.HashPoints {
		inOrder := c.Offset > before && c.Offset <= a.End
		contradictsEnd := c.Offset == a.End && c.Hash != a.Hash
		if !inOrder || contradictsEnd || c.Sequence != partlog.Adopted(c.Offset).Sequence {
			return "its hash points are not in order"
		}
		before = c.Offset
	}
	return ""
}

// lastBatchFits reports whether the last batch, if there is one, ends where the partition ends and has the sequence of its offset.
func (a *AdoptedPartition) lastBatchFits() bool {
	if a.Last.Count <= 0 {
		return a.Last.Count == 0
	}
	return a.Last.Base >= 0 && a.Last.End() == a.End && a.Last.EpochSequence() == partlog.Adopted(a.Last.Base)
}

func (c *Catalog) reserveTopic(a *ReserveTopic) Result {
	if r := c.mayReserve(a); r.Verdict == Rejected {
		return r
	}
	if a.Name == "" || len(c.names.reserved.names) >= maxReserved {
		return rejected(kerr.InvalidRequest.Code, "a reservation needs a name, and there are at most %d", maxReserved)
	}
	c.unreserve(a.Name)
	id := c.counters.nextTopic
	if c.mayChoose(a.Topic) {
		id = a.Topic
	}
	c.counters.nextTopic = max(c.counters.nextTopic, id+1)
	c.names.reserved.names[id] = a.Name
	return Result{Topic: id}
}

// mayChoose reports whether no topic has or had an id. Only a new cluster knows that, because it has deleted none.
func (c *Catalog) mayChoose(id uint64) bool {
	if id == 0 || id > MaxChosenTopic || c.FeatureLevel < ChosenTopicLevel {
		return false
	}
	return c.Topics[id] == nil && c.names.reserved.names[id] == "" && c.BrokersUnasked()
}

// Reserved reports whether an id is reserved for a name.
func (c *Catalog) Reserved(name string) bool {
	return slices.Contains(slices.Collect(maps.Values(c.names.reserved.names)), name)
}

// unreserve ends the reservations for a name. A name's newest topic must have the highest
// id, so an id that was reserved earlier may not be used after it.
func (c *Catalog) unreserve(name string) {
	for id, n := range c.names.reserved.names {
		if n == name {
			delete(c.names.reserved.names, id)
			delete(c.names.reserved.groups, id)
		}
	}
}

func (c *Catalog) adoptTopic(a *AdoptTopic, clockMs int64) Result {
	if n, ok := c.names.reserved.names[a.Topic]; !ok || n != a.Name {
		return rejected(CodeNotReserved, "topic id %d is not reserved for %q", a.Topic, a.Name)
	}
	hasSource := a.Adopted != nil && len(a.Adopted.Sources) > 0
	if !hasSource || len(a.Adopted.Partitions) == 0 || len(a.Adopted.Partitions) > MaxPartitions || a.Groups < 1 {
		return rejected(kerr.InvalidRequest.Code, "an adopted topic has a source broker and 1 to %d partitions", MaxPartitions)
	}
	if r := c.checkAdoptionLevel(a); r.Verdict == Rejected {
		return r
	}
	for i := range a.Adopted.Partitions {
		if why := a.Adopted.Partitions[i].problem(); why != "" {
			return rejected(kerr.InvalidRequest.Code, "partition %d of topic %q: %s", i, a.Name, why)
		}
	}
	if r := c.mayTakeName(a); r.Verdict == Rejected {
		return r
	}
	delete(c.names.reserved.names, a.Topic)
	// Revision 1 makes the nodes send the settings to the brokers that hold the topic.
	t := &CatalogTopic{ID: a.Topic, Name: a.Name, State: TopicOpening, Config: a.Config, Revision: 1, Configured: 1, Adopted: a.Adopted, KnownAs: a.KnownAs, Factor: a.Factor}
	t.EpochOffset = c.adoptedEpochOffset(a)
	t.RestoredFrom = a.RestoredFrom
	t.Recreated = a.WasInUse // running producers continue their transactions
	t.LastBatches = c.continuedBatches(a.Continues)
	t.Groups = c.spread(nil, t.ID, int32(len(a.Adopted.Partitions)), a.Groups)
	if a.Replaces != nil {
		c.replaceTopic(t, a)
	}
	if a.RestoredFrom != "" {
		c.finishRestore(t.Name)
	}
	c.PutTopic(t)
	c.setWaiting(c.Adoption.Waiting)
	c.skipProducerID(a.LastProducer)
	c.adoptGroups(a, c.consumersEnv(clockMs))
	return Result{Topic: t.ID}
}

// checkAdoptionLevel rejects an adoption with a field that the catalog's feature level does not have.
func (c *Catalog) checkAdoptionLevel(a *AdoptTopic) Result {
	if a.Adopted.Transactions && c.FeatureLevel < TransactionLevel {
		return rejected(kerr.InvalidRequest.Code, "a topic with transactions is adopted from feature level %d on", TransactionLevel)
	}
	if HasGaps(a.Adopted.Partitions) && c.FeatureLevel < AdoptedGapsLevel {
		return rejected(kerr.InvalidRequest.Code, "a topic with offset gaps is adopted from feature level %d on", AdoptedGapsLevel)
	}
	if (a.KnownAs != nil || a.LastProducer != 0) && c.FeatureLevel < WitnessLevel {
		return belowWitnessLevel()
	}
	if a.Factor != 0 && c.FeatureLevel < DeclaredLevel {
		return belowDeclaredLevel()
	}
	if a.EpochOffset != 0 && c.FeatureLevel < RisingEpochsLevel {
		return belowRisingEpochsLevel()
	}
	if a.RestoredFrom != "" && c.FeatureLevel < FinalEndsLevel {
		return belowFinalEndsLevel()
	}
	if a.Adopted.reservesOffsets() && c.FeatureLevel < ReservedOffsetsLevel {
		return rejected(kerr.InvalidRequest.Code, "a topic with reserved offsets is adopted from feature level %d on", ReservedOffsetsLevel)
	}
	return Result{}
}

// partition returns the description of one partition, nil if there is none.
func (a *Adopted) partition(n int32) *AdoptedPartition {
	if a == nil || n < 0 || int(n) >= len(a.Partitions) {
		return nil
	}
	return &a.Partitions[n]
}

// AdoptedState returns the state of an adopted partition when it was opened in a group with
// that recovery number. It returns nil if the partition started empty.
func (o *Open) AdoptedState(tp TP, recovery int16) *Partition {
	if o.Adopted.partition(tp.Partition) == nil {
		return nil
	}
	return openPartition(o, tp, recovery)
}

// openPartition creates a partition for an Open.
func openPartition(o *Open, tp TP, recovery int16) *Partition {
	p := newPartition(tp, o.Name, recovery)
	p.forgotProducers = o.Recreated // producers of the deleted topic with that name may still send
	a := o.Adopted.partition(tp.Partition)
	if a == nil {
		return p
	}
	p.setEnd(partlog.Position{Offset: a.End, Next: partlog.Adopted(a.End), Hash: a.Hash})
	p.LogStart = a.Start
	p.ReservedEnd = a.ReservedEnd
	p.LastBatch = a.Last
	p.HashPoints = slices.Clone(a.HashPoints)
	p.forgotProducers = true // earlier producers are unknown: as in Kafka, they may continue with any sequence
	if recovery > 0 {
		p.recover(recovery)
	}
	return p
}

// AdoptedEnd returns the log end offset of a partition when its topic was adopted, 0 if it
// was not adopted.
func (o *Open) AdoptedEnd(partition int32) int64 {
	if a := o.Adopted.partition(partition); a != nil {
		return a.End
	}
	return 0
}
