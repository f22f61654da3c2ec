package fsm

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
)

// The body of KindCommitOffsets, and the section of a state with the committed offsets. The
// command is binary, because clients cause many of them a second. Numbers are uvarints,
// strings have their length before them, and offsets are 8 bytes, little-endian.
//
//	commits:
//	  string       consumer group
//	  number       slot, epoch, proposal number
//	  byte         1 if from a member
//	  number       retention in milliseconds plus 1, 0 for the default
//	  count        partitions: topic, number, offset, metadata
//	after the last commit, if an offset has a leader epoch: that of each, plus 1
//
//	consumer groups of a state, sorted by name:
//	  string       name
//	  number       clock when it last had members
//	  count        partitions, sorted: topic, number, offset, metadata, clock at the
//	               commit, clock at the expiry or 0; from LeaderEpochLevel on, leader epoch plus 1
//	  generation   from CoordinatorLevel on: see generationcodec.go
//	  members      from ConsumerProtocolLevel on: see consumerprotocolcodec.go

// The smallest encodings in bytes, by which counts are checked before memory is allocated.
const (
	minCommitSize    = 7
	minCommittedSize = 11
	minConsumersSize = 4
)

// CommitCommand encodes commits. Names and metadata may contain any bytes.
func CommitCommand(commits []OffsetCommit) Command {
	b := binary.AppendUvarint(nil, uint64(len(commits)))
	for i := range commits {
		c := &commits[i]
		b = appendString(b, c.Group)
		b = binary.AppendUvarint(b, uint64(c.Slot))
		b = binary.AppendUvarint(b, uint64(c.Epoch))
		b = binary.AppendUvarint(b, uint64(c.ProposalNumber))
		b = append(b, flag(c.Member))
		b = binary.AppendUvarint(b, uint64(max(c.RetentionMs, -1)+1))
		b = binary.AppendUvarint(b, uint64(len(c.Offsets)))
		for j := range c.Offsets {
			o := &c.Offsets[j]
			b = appendCommitted(b, o.TP, o.Offset, o.Metadata)
		}
	}
	return Command{Kind: KindCommitOffsets, Body: appendEpochs(b, offsetsOf(commits)...)}
}

func appendCommitted(b []byte, tp TP, offset int64, metadata string) []byte {
	b = binary.AppendUvarint(b, tp.Topic)
	b = binary.AppendUvarint(b, uint64(uint32(tp.Partition)))
	b = binary.LittleEndian.AppendUint64(b, uint64(offset))
	return appendString(b, metadata)
}

// committed reads what appendCommitted wrote.
func (r *stateReader) committed() (tp TP, offset int64, metadata string) {
	tp.Topic = r.Number("topic", math.MaxUint64)
	tp.Partition = r.Int31("partition")
	offset = int64(r.Uint64("offset"))
	return tp, offset, r.String("metadata")
}

// decodeCommit is the inverse of CommitCommand. The result does not alias body.
func decodeCommit(body []byte) (any, error) {
	r := newReader(body)
	a := &CommitOffsets{Commits: make([]OffsetCommit, r.Count("commits", minCommitSize))}
	for i := range a.Commits {
		c := &a.Commits[i]
		c.Group = r.String("group")
		c.Slot = int(r.Int31("slot"))
		c.Epoch = r.Int63("epoch")
		c.ProposalNumber = r.Int63("turn")
		c.Member = r.Flag("member")
		c.RetentionMs = int64(r.Number("retention", math.MaxInt64+1) - 1)
		c.Offsets = make([]OffsetToCommit, r.Count("partitions", minCommittedSize))
		for j := range c.Offsets {
			o := &c.Offsets[j]
			o.TP, o.Offset, o.Metadata = r.committed()
		}
		if r.Err != nil {
			break
		}
	}
	r.leaderEpochs(offsetsOf(a.Commits)...)
	return r.command(a)
}

// appendConsumers encodes the consumer groups.
func (c *Catalog) appendConsumers(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(c.ConsumerGroups)))
	for _, name := range slices.Sorted(maps.Keys(c.ConsumerGroups)) {
		g := c.ConsumerGroups[name]
		b = appendString(b, name)
		b = binary.AppendUvarint(b, uint64(g.LastMemberMs))
		b = binary.AppendUvarint(b, uint64(len(g.Offsets)))
		for _, tp := range slices.SortedFunc(maps.Keys(g.Offsets), TP.Compare) {
			o := g.Offsets[tp]
			b = appendCommitted(b, tp, o.Offset, o.Metadata)
			b = binary.AppendUvarint(b, uint64(o.CommitMs))
			b = c.appendEpoch(binary.AppendUvarint(b, uint64(o.ExpireMs)), o.LeaderEpoch)
		}
		if c.FeatureLevel >= CoordinatorLevel {
			b = g.Generation.appendTo(b)
		}
		if c.FeatureLevel >= ConsumerProtocolLevel {
			b = g.Members.appendTo(b)
		}
	}
	return b
}

// consumers reads what appendConsumers wrote into c. clockMs is the state's clock.
func (r *stateReader) consumers(c *Catalog, clockMs int64) {
	last := ""
	for i := range r.Each("consumer groups", minConsumersSize) {
		name := r.String("consumer group")
		if i > 0 && name <= last {
			r.Fail("consumer group %q follows %q: not sorted", name, last)
		}
		g := &ConsumerGroup{LastMemberMs: r.clock("consumer group", clockMs), Offsets: make(map[TP]CommittedOffset)}
		if len(name) > MaxGroupID {
			r.Fail("a consumer group's name has %d bytes", len(name))
		}
		r.committedOffsets(c, g, clockMs)
		if c.FeatureLevel >= CoordinatorLevel {
			g.Generation = r.generation()
		}
		if c.FeatureLevel >= ConsumerProtocolLevel {
			g.Members = r.epochMembers()
		}
		if g.Generation != nil && g.Members != nil {
			r.Fail("a consumer group with members of both protocols")
		}
		if len(g.Offsets) == 0 && g.Generation == nil && g.Members == nil {
			r.Fail("a consumer group without offsets")
		}
		last, c.ConsumerGroups[name] = name, g
	}
}

func (r *stateReader) committedOffsets(c *Catalog, g *ConsumerGroup, clockMs int64) {
	var last TP
	for i := range r.Each("committed offsets", minCommittedSize+2) {
		var o CommittedOffset
		var tp TP
		tp, o.Offset, o.Metadata = r.committed()
		o.CommitMs = r.clock("commit", clockMs)
		o.ExpireMs, o.LeaderEpoch = r.Int63("end of an offset"), r.keptEpoch(c)
		switch {
		case i > 0 && last.Compare(tp) >= 0:
			r.Fail("the offset of %s follows that of %s: not sorted", tp, last)
		case !c.hasPartition(tp):
			r.Fail("an offset of %s, which the catalog does not have", tp)
		case metadataTooLarge(o.Metadata):
			r.Fail("an offset with %d bytes of metadata", len(o.Metadata))
		}
		g.Offsets[tp], last = o, tp
	}
}

// clock reads a time of the replicated clock that is not after now.
func (r *stateReader) clock(what string, now int64) int64 {
	return int64(r.Number("clock of a "+what, uint64(now)))
}
