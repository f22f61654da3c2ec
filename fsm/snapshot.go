package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"lockstep/fsm/access"
	"lockstep/fsm/codec"
	"lockstep/fsm/consumers"
)

// The encoding of a group's whole state. Numbers are uvarints. Strings and documents have
// their length before them.
//
//	4 bytes   "LSG" and the format version: 3; 4 if groups have placements; 4 plus the
//	          feature level if the catalog has one; at least 8 if producers have expired,
//	          9 if the group keeps spans, 11 if a partition knows transactions, 13 with share-partitions,
//	          15 if it protects producers, 18 if a topic has a gap, and 19 with reserved offsets
//	numbers   group, index, clock in ms, CatalogIndex, PartitionsVersion, recovery number
//	byte      1 if the group keeps spans (from version 9 on), plus 2 if it protects producers (from version 15 on)
//	count     topics, sorted by id: the newest Open as JSON
//	count     partitions, sorted: see statepartition.go; each followed by its spans: see spans.go
//	byte      1 if the catalog follows (group 0): the catalog as JSON, then
//	          consumer groups: see consumers/offsetscodec.go (from version 2 on)
//	          ACLs, quotas and users: see access/codec.go (from version 3 on)
//	          transactions: see txnids/codec.go (from version 11 on)
//	optional  share-partitions: see sharestate/codec.go; in group 0 then share groups and configs: see
//	          consumers/sharescodec.go (from version 13 on, and only if there are any)
//	4 bytes   CRC-32C of everything before, little-endian
//
// A state has one encoding. It contains no records: its size depends on the number of
// partitions, hash points and producers.

// StateVersion is the newest snapshot format that this build reads. It writes the oldest sufficient one: see stateVersion.
const StateVersion = placesStateVersion + FeatureLevel

// The format versions that added something.
const (
	oldestStateVersion   = 1
	offsetsStateVersion  = 2                                   // consumer groups
	accessStateVersion   = 3                                   // ACLs and quotas
	placesStateVersion   = 4                                   // placements
	identityStateVersion = placesStateVersion + IdentityLevel  // SCRAM users, expired producers
	spansStateVersion    = placesStateVersion + RetentionLevel // spans
)

const stateMagic = "LSG"

// Errors of the state's codec.
var (
	// ErrCorruptState is returned when the bytes are not a complete state.
	ErrCorruptState = codec.ErrCorrupt
	// ErrUnknownState is returned when a newer build wrote the state.
	ErrUnknownState = errors.New("group state has a format that this build does not know: upgrade this node")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encode returns the group's whole state; DecodeGroup is the inverse. Equal states have
// equal bytes on every node. Other goroutines may read the group meanwhile. Do not encode
// the result of OnlyPartition: the encoding does not say that it follows one partition.
func (g *Group) Encode() []byte {
	size, _ := g.Size()
	b := make([]byte, 0, size)
	b = append(b, stateMagic...)
	version := g.stateVersion()
	b = append(b, version)
	b = binary.AppendUvarint(b, uint64(g.ID))
	b = binary.AppendUvarint(b, g.Index)
	b = binary.AppendUvarint(b, uint64(g.ClockMs))
	b = binary.AppendUvarint(b, g.CatalogIndex)
	b = binary.AppendUvarint(b, g.PartitionsVersion)
	b = binary.AppendUvarint(b, uint64(g.Recovery))
	if version >= spansStateVersion {
		b = append(b, codec.Flag(g.KeepsSpans)|codec.Flag(g.ProtectsProducers)<<1)
	}
	b = binary.AppendUvarint(b, uint64(len(g.Topics)))
	for _, id := range slices.Sorted(maps.Keys(g.Topics)) {
		b = codec.AppendBytes(b, mustJSON(g.Topics[id]))
	}
	b = binary.AppendUvarint(b, uint64(len(g.Partitions)))
	for _, tp := range slices.SortedFunc(maps.Keys(g.Partitions), TP.Compare) {
		b = g.Partitions[tp].appendTo(b, g.ClockMs)
		if g.KeepsSpans {
			b = g.Partitions[tp].appendSpans(b, g.ClockMs)
		}
	}
	if g.Catalog == nil {
		b = append(b, 0)
	} else {
		b = codec.AppendBytes(append(b, 1), mustJSON(g.Catalog.state()))
		b = g.Catalog.Consumers.AppendTo(b, g.Catalog.consumersEnv(g.ClockMs))
		b = g.Catalog.Access.AppendTo(b, g.Catalog.FeatureLevel >= IdentityLevel)
		if g.Catalog.FeatureLevel >= TransactionLevel {
			b = g.Catalog.Transactions.AppendTo(b, g.transactionsEnv())
		}
	}
	b = g.appendShares(b, version)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	return bytes.Clone(b) // checkpoints are kept, and the estimate may be three times too high
}

// stateVersion returns the oldest format version that has everything in this group, so that
// the previous release can read the state, and every node has the same bytes. From feature level 1 on, each level has its own version:
// it may add fields to the catalog.
func (g *Group) stateVersion() byte {
	switch {
	case g.hasReservations():
		return reservedStateVersion
	case (g.Catalog == nil || g.Catalog.FeatureLevel < FinalEndsLevel) && g.hasGaps():
		return gapsStateVersion
	case (g.Catalog == nil || g.Catalog.FeatureLevel < EvictionLevel) && g.ProtectsProducers:
		return evictionStateVersion
	case (g.Catalog == nil || g.Catalog.FeatureLevel < DeadLetterLevel) && g.SharePartitions.HaveDeadLetters():
		return deadLettersStateVersion
	case (g.Catalog == nil || g.Catalog.FeatureLevel < ShareLevel) && g.hasShares():
		return sharesStateVersion
	case (g.Catalog == nil || g.Catalog.FeatureLevel < TransactionLevel) && g.knowsTransactions():
		return transactionsStateVersion
	case (g.Catalog == nil || g.Catalog.FeatureLevel < RetentionLevel) && (g.KeepsSpans || g.hasLateStarts()):
		return spansStateVersion
	case (g.Catalog == nil || g.Catalog.FeatureLevel < IdentityLevel) && g.hasExpiredProducers():
		return identityStateVersion
	case g.Catalog != nil && g.Catalog.FeatureLevel > 0:
		return byte(placesStateVersion + g.Catalog.FeatureLevel)
	case g.Catalog != nil && len(g.Catalog.Placements) > 0:
		return placesStateVersion
	}
	return accessStateVersion
}

// DecodeGroup builds the group that Encode wrote. The result does not alias data.
// ErrUnknownState means that a newer build can read the state.
func DecodeGroup(data []byte) (*Group, error) {
	g, err := decodeGroup(data)
	if err != nil {
		return nil, fmt.Errorf("decode group state of %d bytes: %w", len(data), err)
	}
	return g, nil
}

func decodeGroup(data []byte) (*Group, error) {
	head := len(stateMagic) + 1
	if len(data) < head+4 || string(data[:head-1]) != stateMagic {
		return nil, fmt.Errorf("no state: %w", ErrCorruptState)
	}
	version := data[head-1]
	if version < oldestStateVersion || version > StateVersion {
		return nil, fmt.Errorf("format version %d: %w", version, ErrUnknownState)
	}
	end := len(data) - 4
	if binary.LittleEndian.Uint32(data[end:]) != crc32.Checksum(data[:end], castagnoli) {
		return nil, fmt.Errorf("checksum: %w", ErrCorruptState)
	}
	r := newReader(data[head:end])
	g := NewGroup(uint32(r.Number("group", 1<<32-1)))
	g.Index = r.Number("index", 1<<64-1)
	g.ClockMs = r.Int62("clock")
	g.CatalogIndex = r.Number("level", 1<<64-1)
	g.PartitionsVersion = r.Number("shape", 1<<64-1)
	g.Recovery = int16(r.Number("recovery number", 1<<15-1))
	g.decodeFlags(r, version)
	g.decodeTopics(r)
	g.decodePartitions(r)
	g.decodeCatalog(r, version)
	g.decodeShares(r, version)
	if err := r.End(); err != nil {
		return nil, err
	}
	return g, nil
}

func (g *Group) decodeFlags(r *stateReader, version byte) {
	var flags uint64
	switch {
	case version >= evictionStateVersion:
		flags = r.Number("flags", 3)
	case version >= spansStateVersion:
		flags = r.Number("keeps spans", 1)
	}
	g.KeepsSpans = flags&1 != 0
	g.ProtectsProducers = flags&2 != 0
}

func (g *Group) decodeTopics(r *stateReader) {
	last := uint64(0)
	for i := range r.Each("topics", 1) {
		o := new(Open)
		r.document("topic", o)
		if i > 0 && o.Topic <= last {
			r.Fail("topic %d follows topic %d: not sorted", o.Topic, last)
		}
		last = o.Topic
		g.Topics[last] = o
	}
}

func (g *Group) decodePartitions(r *stateReader) {
	var last *Partition
	withPartitions := make(map[uint64]struct{})
	for range r.Each("partitions", minPartitionSize) {
		p := r.partition(g.ClockMs, g.ProtectsProducers)
		if g.KeepsSpans {
			r.spans(p, g.ClockMs)
		}
		switch {
		case last != nil && last.TP.Compare(p.TP) >= 0:
			r.Fail("partition %s follows %s: not sorted", p.TP, last.TP)
		case g.Topics[p.TP.Topic] == nil:
			r.Fail("partition %s belongs to no open topic", p.TP)
		}
		last = p
		withPartitions[p.TP.Topic] = struct{}{}
		g.addPartition(p)
	}
	for topic := range g.Topics {
		g.derived.adopted += g.adoptedIn(topic)
	}
	if len(withPartitions) != len(g.Topics) {
		r.Fail("%d open topics, but partitions of %d", len(g.Topics), len(withPartitions))
	}
}

func (g *Group) decodeCatalog(r *stateReader, version byte) {
	switch has := r.Number("catalog", 1) == 1; {
	case r.Err != nil:
	case has != (g.Catalog != nil):
		r.Fail("group %d and a catalog: %t", g.ID, has)
	case has:
		s := new(catalogState)
		r.document("catalog", s)
		if r.Err == nil {
			g.Catalog = s.catalog(r)
		}
		if r.Err == nil && version >= offsetsStateVersion {
			g.Catalog.Consumers.Read(&r.Reader, g.Catalog.consumersEnv(g.ClockMs))
		}
		if r.Err == nil && version >= accessStateVersion {
			g.Catalog.Access = access.Read(&r.Reader, g.Catalog.FeatureLevel >= IdentityLevel)
		}
		if r.Err == nil && g.Catalog.FeatureLevel >= TransactionLevel {
			g.Catalog.Transactions.Read(&r.Reader, g.transactionsEnv())
		}
	}
}

// catalogState is the catalog as it is encoded: lists instead of maps, so that no key can
// differ from its value's id.
type catalogState struct {
	Version          uint64               `json:"version"`
	Nodes            []CatalogNode        `json:"nodes"`
	Topics           []CatalogTopic       `json:"topics"`
	NextTopic        uint64               `json:"next_topic"`
	NextProducer     int64                `json:"next_producer"`
	Coordinators     []CoordinatorSlot    `json:"coordinators"`
	CoordinatorEpoch int64                `json:"coordinator_gen"`
	ProposalNumbers  map[int]int64        `json:"turns,omitempty"` // by slot, without zeros
	Rebuilds         []TakeRebuild        `json:"rebuilds"`
	Reserved         map[uint64]string    `json:"reserved,omitempty"`
	ReservedGroups   []*AdoptGroups       `json:"reserved_groups,omitempty"` // from RestoreLevel on
	Placements       []Placement          `json:"places,omitempty"`          // from version 4 on
	DeletedNames     []string             `json:"former,omitempty"`
	FeatureLevel     int                  `json:"feature_level,omitempty"`
	TopicSeed        TopicSeed            `json:"topic_seed,omitempty"`
	HashKey          string               `json:"hash_key,omitempty"`
	Adoption         Adoption             `json:"survey,omitzero"`
	Defaults         Defaults             `json:"defaults,omitzero"`
	Backup           BackupNotes          `json:"backup,omitzero"`
	Lost             LostRanges           `json:"lost,omitempty"`
	DeletedOffsets   []consumers.Deletion `json:"deleted_offsets,omitempty"`
	Authorizer       Authorizer           `json:"authorizer,omitempty"`

	DeletedTopics map[string]DeletedTopic `json:"deleted_topics,omitempty"` // from RisingEpochsLevel on
	FinalEnds     []FinalEnds             `json:"final_ends,omitempty"`     // from FinalEndsLevel on
}

func (c *Catalog) state() *catalogState {
	s := &catalogState{
		Version:          c.Version,
		NextTopic:        c.counters.nextTopic,
		NextProducer:     c.counters.nextProducer,
		Coordinators:     c.Coordinators,
		CoordinatorEpoch: c.counters.coordinatorEpoch,
		ProposalNumbers:  make(map[int]int64),
		Reserved:         c.names.reserved.names,
		ReservedGroups:   c.reservedParts(),
		DeletedNames:     c.names.deleted,
		FeatureLevel:     c.FeatureLevel,
		TopicSeed:        c.TopicSeed,
		HashKey:          c.HashKey,
		Adoption:         c.Adoption,
		Defaults:         c.Defaults,
		Backup:           c.Backup,
		Lost:             c.Lost,
		DeletedOffsets:   c.Consumers.Deletions(),
		Authorizer:       c.Authorizer,
		DeletedTopics:    c.names.remembered,
		FinalEnds:        c.names.finalEnds,
	}
	for slot, number := range c.counters.proposalNumbers {
		if number != 0 {
			s.ProposalNumbers[slot] = number
		}
	}
	for _, id := range slices.Sorted(maps.Keys(c.Nodes)) {
		s.Nodes = append(s.Nodes, *c.Nodes[id])
	}
	for _, id := range slices.Sorted(maps.Keys(c.Topics)) {
		s.Topics = append(s.Topics, *c.Topics[id])
	}
	for _, id := range slices.Sorted(maps.Keys(c.Rebuilds)) {
		s.Rebuilds = append(s.Rebuilds, TakeRebuild{Topic: id, Node: c.Rebuilds[id]})
	}
	for _, group := range slices.Sorted(maps.Keys(c.Placements)) {
		s.Placements = append(s.Placements, *c.Placements[group])
	}
	return s
}

func (s *catalogState) catalog(r *stateReader) *Catalog {
	c := newCatalog()
	c.Version = s.Version
	c.Coordinators = s.Coordinators
	c.decodeCounters(r, s)
	for i := range s.Nodes {
		c.Nodes[s.Nodes[i].ID] = &s.Nodes[i]
	}
	for i := range s.Topics {
		t := &s.Topics[i]
		if t.ID >= c.counters.nextTopic {
			r.Fail("topic %d, but the next one is %d", t.ID, c.counters.nextTopic)
		}
		c.PutTopic(t)
	}
	for _, l := range s.Rebuilds {
		c.Rebuilds[l.Topic] = l.Node
	}
	c.decodePlacements(r, s.Placements)
	c.decodeLost(r, s.Lost, s.FeatureLevel)
	c.names.deleted = s.DeletedNames
	if len(c.names.deleted) > MaxDeletedNames {
		r.Fail("%d names of deleted topics", len(c.names.deleted))
	}
	c.FeatureLevel = s.FeatureLevel
	c.TopicSeed = s.TopicSeed
	c.Adoption = s.Adoption
	c.Defaults = s.Defaults
	c.HashKey = s.HashKey
	if c.HashKey != "" && c.FeatureLevel < MajorityLevel {
		r.Fail("a key for hashes at feature level %d", c.FeatureLevel)
	}
	c.Backup = s.Backup
	if c.Backup != (BackupNotes{}) && c.FeatureLevel < BackupLevel {
		r.Fail("notes of the backup at feature level %d", c.FeatureLevel)
	}
	if c.FeatureLevel < 0 || c.FeatureLevel > FeatureLevel || (c.FeatureLevel > 0) != (c.TopicSeed != 0) || c.TopicSeed > maxTopicSeed {
		r.Fail("feature level %d and the seed of topic ids do not fit", c.FeatureLevel)
	}
	c.decodeAuthorizer(r, s.Authorizer)
	c.decodeDeletedTopics(r, s.DeletedTopics)
	c.decodeFinalEnds(r, s.FinalEnds)
	c.decodeReservations(r, s)
	if c.FeatureLevel >= DeletionsLevel { // below that level, any deletions fail the comparison that follows
		c.Consumers.Remember(s.DeletedOffsets)
	}
	// Re-encoding detects entries that are out of order or have a duplicate key.
	if !bytes.Equal(mustJSON(c.state()), mustJSON(s)) || len(c.names.ids) != len(c.Topics) {
		r.Fail("the catalog is not sorted")
	}
	if n := len(c.Coordinators); n != 0 && n != CoordinatorSlots {
		r.Fail("%d coordinator slots", n)
	}
	return c
}

func (c *Catalog) decodeCounters(r *stateReader, s *catalogState) {
	c.counters.nextTopic = s.NextTopic
	c.counters.nextProducer = s.NextProducer
	c.counters.coordinatorEpoch = s.CoordinatorEpoch
	for slot, number := range s.ProposalNumbers {
		if slot < 0 || slot >= CoordinatorSlots || number <= 0 {
			r.Fail("proposal number %d of coordinator slot %d", number, slot)
			continue
		}
		c.counters.proposalNumbers[slot] = number
	}
}

func (c *Catalog) decodeReservations(r *stateReader, s *catalogState) {
	for id, name := range s.Reserved {
		if id >= c.counters.nextTopic || c.Topics[id] != nil {
			r.Fail("topic id %d is reserved", id)
		}
		c.names.reserved.names[id] = name
	}
	for _, part := range s.ReservedGroups {
		if part == nil || c.bufferAdoptedGroups(part).Verdict != Done {
			r.Fail("offsets of a topic id that is not reserved")
		}
	}
}
