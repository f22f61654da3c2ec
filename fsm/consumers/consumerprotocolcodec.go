package consumers

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
)

// The body of KindUpdateMembers, and the members of a consumer group in a state. Numbers
// are uvarints, strings and bytes have their length before them.
//
//	update   number term, string group, epochs, count members: bytes of each,
//	         count removed: string id; byte UpdateType, unless it is 0; for a streams group see streams.go
//	epochs   number group epoch, number target epoch, 8 bytes hash of the topics
//	member   string id, instance, rack, client id, client host, assignor, pattern, number
//	         rebalance timeout, count topics: string each, count matches: string each,
//	         number epoch, number previous epoch, byte flags (1 left, 2 awaits, 4 classic, 8 streams), partitions
//	         assigned, revoking, target, number epoch of each assigned and revoking;
//	         if classic: number session timeout, protocols as in generationcodec.go; if streams: see streams.go
//	partitions  count, number topic and partition each
//
// In a state they follow a consumer group's generation: byte 1 if there are any, or 2 and what
// streams.go has for a streams group; epochs, count members: bytes of each, in the order of their ids.

const (
	memberLeftTemporarily  = 1
	memberAwaitsPartitions = 2
	memberClassic          = 4
	memberStreams          = 8

	ofStreamsGroup = 2 // in a state

	// The smallest encodings in bytes, by which counts are checked before memory is
	// allocated.
	minModernMemberSize   = 18
	minEpochPartitionSize = 2
)

// Body encodes the command.
func (a *UpdateMembers) Body() []byte {
	b := binary.AppendUvarint(nil, a.Term)
	b = codec.AppendString(b, a.Group)
	b = a.Metadata.appendTo(b)
	b = binary.AppendUvarint(b, uint64(len(a.Changed)))
	for i := range a.Changed {
		b = codec.AppendBytes(b, appendModernMember(nil, &a.Changed[i]))
	}
	b = codec.AppendStrings(b, a.Removed)
	if a.Type != ConsumerGroupUpdate {
		b = append(b, byte(a.Type))
	}
	if a.Type == StreamsGroupUpdate {
		b = codec.AppendString(codec.AppendBytes(b, a.Topology), a.Metadata.ShutdownMemberID)
	}
	return b
}

func (e *GroupMetadata) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(e.GroupEpoch))
	b = binary.AppendUvarint(b, uint64(e.AssignmentEpoch))
	return binary.LittleEndian.AppendUint64(b, e.TopicsHash)
}

func appendModernMember(b []byte, m *ModernMember) []byte {
	for _, s := range []string{m.ID, m.Instance, m.Rack, m.ClientID, m.ClientHost, m.Assignor, m.Pattern} {
		b = codec.AppendString(b, s)
	}
	b = binary.AppendUvarint(b, uint64(m.RebalanceMs))
	b = codec.AppendStrings(codec.AppendStrings(b, m.Topics), m.MatchedTopics)
	b = binary.AppendUvarint(b, uint64(m.Epoch))
	b = binary.AppendUvarint(b, uint64(m.PreviousEpoch))
	b = append(b, codec.Flag(m.LeftTemporarily)*memberLeftTemporarily|codec.Flag(m.AwaitsPartitions)*memberAwaitsPartitions|
		codec.Flag(m.Classic != nil)*memberClassic|codec.Flag(m.Streams != nil)*memberStreams)
	for _, partitions := range [][]partlog.TP{m.Assigned, m.Revoking, m.Target} {
		b = binary.AppendUvarint(b, uint64(len(partitions)))
		for _, tp := range partitions {
			b = tp.AppendTo(b)
		}
	}
	for _, epoch := range m.AssignedEpochs {
		b = binary.AppendUvarint(b, uint64(epoch))
	}
	if c := m.Classic; c != nil {
		b = appendProtocols(binary.AppendUvarint(b, uint64(c.SessionMs)), c.Protocols)
	}
	if m.Streams != nil {
		b = m.Streams.appendTo(b)
	}
	return b
}

// ReadUpdateMembers reads what Body wrote. The result's encoded members alias the input.
func ReadUpdateMembers(r *codec.Reader) *UpdateMembers {
	a := new(UpdateMembers)
	a.Term = r.Number("term", math.MaxUint64)
	a.Group = r.String("consumer group")
	a.Metadata = readGroupMetadata(r)
	for range r.Each("members", minModernMemberSize) {
		raw := r.Sized("member")
		a.Changed = append(a.Changed, readModernMemberIn(r, raw))
		a.encoded = append(a.encoded, raw)
	}
	a.Removed = r.Strings("removed member")
	if len(r.Rest) > 0 && r.Rest[0] != byte(ConsumerGroupUpdate) {
		a.Type = UpdateType(r.Number("kind of update", uint64(StreamsGroupUpdate)))
	}
	if a.Type == StreamsGroupUpdate {
		a.Topology = r.Owned("topology")
		a.Metadata.ShutdownMemberID = r.String("member")
	}
	for i := range a.Changed {
		checkMember(r, &a.Changed[i], a.Type == StreamsGroupUpdate)
	}
	return a
}

func readGroupMetadata(r *codec.Reader) (e GroupMetadata) {
	e.GroupEpoch = r.Int31("epoch")
	if e.GroupEpoch == 0 {
		r.Fail("members without an epoch")
	}
	e.AssignmentEpoch = r.Int31("target epoch")
	if e.AssignmentEpoch > e.GroupEpoch {
		r.Fail("targets of epoch %d, the consumer group is in %d", e.AssignmentEpoch, e.GroupEpoch)
	}
	e.TopicsHash = r.Uint64("hash of topics")
	return e
}

// readModernMemberIn decodes a member whose bytes r has read.
func readModernMemberIn(r *codec.Reader, raw []byte) ModernMember {
	m, err := codec.ReadWhole(raw, readModernMember)
	if err != nil {
		r.Fail("%v", err)
	}
	return m
}

func readModernMember(r *codec.Reader) (m ModernMember) {
	for _, s := range []*string{&m.ID, &m.Instance, &m.Rack, &m.ClientID, &m.ClientHost, &m.Assignor, &m.Pattern} {
		*s = r.String("member")
	}
	m.RebalanceMs = r.Int31("rebalance timeout")
	m.Topics = r.Strings("topic")
	m.MatchedTopics = r.Strings("match")
	m.Epoch = r.Int31("epoch")
	m.PreviousEpoch = r.Int31("previous epoch")
	flags := r.Number("flags", memberLeftTemporarily|memberAwaitsPartitions|memberClassic|memberStreams)
	m.LeftTemporarily = flags&memberLeftTemporarily != 0
	m.AwaitsPartitions = flags&memberAwaitsPartitions != 0
	m.Assigned = readPartitions(r)
	m.Revoking = readPartitions(r)
	m.Target = readPartitions(r)
	for range len(m.Assigned) + len(m.Revoking) {
		m.AssignedEpochs = append(m.AssignedEpochs, r.Int31("epoch of a partition"))
	}
	if flags&memberClassic != 0 {
		m.Classic = &Classic{r.Int31("session timeout"), readProtocols(r)}
	}
	if flags&memberStreams != 0 {
		m.Streams = readStreamsMember(r)
	}
	if m.ID == "" {
		r.Fail("a member without an id")
	}
	return m
}

// readPartitions reads partitions, which must be sorted: a state has one encoding.
func readPartitions(r *codec.Reader) (all []partlog.TP) {
	for i := range r.Each("partitions", minEpochPartitionSize) {
		tp := partlog.ReadTP(r)
		if i > 0 && tp.Compare(all[i-1]) <= 0 {
			r.Fail("%s follows %s: not sorted", tp, all[i-1])
		}
		all = append(all, tp)
	}
	return all
}

// appendTo encodes the members of a state; m may be nil.
func (m *ModernMembers) appendTo(b []byte) []byte {
	switch {
	case m == nil:
		return append(b, 0)
	case m.Topology == nil:
		b = append(b, 1)
	default:
		b = codec.AppendString(codec.AppendBytes(append(b, ofStreamsGroup), m.Topology), m.ShutdownMemberID)
	}
	b = m.GroupMetadata.appendTo(b)
	b = binary.AppendUvarint(b, uint64(len(m.members)))
	for _, id := range slices.Sorted(maps.Keys(m.members)) {
		b = codec.AppendBytes(b, m.members[id].raw)
	}
	return b
}

// readEpochMembers reads what appendTo wrote. The result does not alias the input.
func readEpochMembers(r *codec.Reader, env Env) *ModernMembers {
	kind := r.Number("type of members", 1+uint64(codec.Flag(env.Streams)))
	if kind == 0 {
		return nil
	}
	m := &ModernMembers{members: make(map[string]encodedMember)}
	shutdown := ""
	if kind == ofStreamsGroup {
		m.Topology = r.Owned("topology")
		shutdown = r.String("member")
		if len(m.Topology) == 0 {
			r.Fail("a streams group without a topology")
		}
	}
	m.GroupMetadata = readGroupMetadata(r)
	m.ShutdownMemberID = shutdown
	last := ""
	for range r.Each("members", minModernMemberSize) {
		raw := r.Owned("member")
		member := readModernMemberIn(r, raw)
		checkMember(r, &member, kind == ofStreamsGroup)
		id := member.ID
		if id <= last {
			r.Fail("member %q follows %q: not sorted", id, last)
		}
		m.members[id] = member.encodedAs(raw)
		last = id
	}
	return m
}
