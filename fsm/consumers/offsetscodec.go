package consumers

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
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
//	  count        only at RisingEpochsLevel: client ids, which are ignored: string

// The smallest encodings in bytes, by which counts are checked before memory is allocated.
const (
	minCommitSize    = 7
	minCommittedSize = 11
	minConsumersSize = 4
)

// Body encodes the command. Names and metadata may contain any bytes.
func (a *CommitOffsets) Body() []byte {
	b := binary.AppendUvarint(nil, uint64(len(a.Commits)))
	for i := range a.Commits {
		c := &a.Commits[i]
		b = codec.AppendString(b, c.Group)
		b = binary.AppendUvarint(b, uint64(c.Slot))
		b = binary.AppendUvarint(b, uint64(c.Epoch))
		b = binary.AppendUvarint(b, uint64(c.ProposalNumber))
		b = append(b, codec.Flag(c.Member))
		b = binary.AppendUvarint(b, uint64(max(c.RetentionMs, -1)+1))
		b = binary.AppendUvarint(b, uint64(len(c.Offsets)))
		for j := range c.Offsets {
			o := &c.Offsets[j]
			b = appendCommitted(b, o.TP, o.Offset, o.Metadata)
		}
	}
	return appendEpochs(b, offsetsOf(a.Commits)...)
}

func appendCommitted(b []byte, tp partlog.TP, offset int64, metadata string) []byte {
	b = binary.LittleEndian.AppendUint64(tp.AppendTo(b), uint64(offset))
	return codec.AppendString(b, metadata)
}

// readCommitted reads what appendCommitted wrote.
func readCommitted(r *codec.Reader) (tp partlog.TP, offset int64, metadata string) {
	tp = partlog.ReadTP(r)
	offset = int64(r.Uint64("offset"))
	return tp, offset, r.String("metadata")
}

// ReadCommitOffsets reads what Body wrote.
func ReadCommitOffsets(r *codec.Reader) *CommitOffsets {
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
			o.TP, o.Offset, o.Metadata = readCommitted(r)
		}
		if r.Err != nil {
			break
		}
	}
	readLeaderEpochs(r, offsetsOf(a.Commits)...)
	return a
}

// AppendTo encodes the consumer groups. Staged offsets are encoded with their transactions.
func (s *State) AppendTo(b []byte, env Env) []byte {
	b = binary.AppendUvarint(b, uint64(len(s.Groups)))
	for _, name := range slices.Sorted(maps.Keys(s.Groups)) {
		g := s.Groups[name]
		b = codec.AppendString(b, name)
		b = binary.AppendUvarint(b, uint64(g.LastMemberMs))
		b = binary.AppendUvarint(b, uint64(len(g.Offsets)))
		for _, tp := range slices.SortedFunc(maps.Keys(g.Offsets), partlog.TP.Compare) {
			o := g.Offsets[tp]
			b = appendCommitted(b, tp, o.Offset, o.Metadata)
			b = binary.AppendUvarint(b, uint64(o.CommitMs))
			b = env.appendEpoch(binary.AppendUvarint(b, uint64(o.ExpireMs)), o.LeaderEpoch)
		}
		if env.Generations {
			b = g.Generation.appendTo(b)
		}
		if env.ConsumerProtocol {
			b = g.Members.appendTo(b)
		}
		if env.RemovedClients {
			b = codec.AppendStrings(b, nil)
		}
	}
	return b
}

// Read reads what AppendTo wrote into a new state.
func (s *State) Read(r *codec.Reader, env Env) {
	last := ""
	for i := range r.Each("consumer groups", minConsumersSize) {
		name := r.String("consumer group")
		if i > 0 && name <= last {
			r.Fail("consumer group %q follows %q: not sorted", name, last)
		}
		g := &Group{LastMemberMs: r.Clock("consumer group", env.ClockMs), Offsets: make(map[partlog.TP]CommittedOffset)}
		if len(name) > MaxGroupID {
			r.Fail("a consumer group's name has %d bytes", len(name))
		}
		readCommittedOffsets(r, env, g)
		if env.Generations {
			g.Generation = readGeneration(r)
		}
		if env.ConsumerProtocol {
			g.Members = readEpochMembers(r, env)
		}
		if env.RemovedClients {
			r.Strings("removed clients")
		}
		if g.Generation != nil && g.Members != nil {
			r.Fail("a consumer group with members of both protocols")
		}
		if len(g.Offsets) == 0 && g.Generation == nil && g.Members == nil {
			r.Fail("a consumer group without offsets")
		}
		last = name
		s.addDecoded(name, g)
	}
}

func readCommittedOffsets(r *codec.Reader, env Env, g *Group) {
	var last partlog.TP
	for i := range r.Each("committed offsets", minCommittedSize+2) {
		var o CommittedOffset
		var tp partlog.TP
		tp, o.Offset, o.Metadata = readCommitted(r)
		o.CommitMs = r.Clock("commit", env.ClockMs)
		o.ExpireMs = r.Int63("end of an offset")
		o.LeaderEpoch = env.readEpoch(r)
		switch {
		case i > 0 && last.Compare(tp) >= 0:
			r.Fail("the offset of %s follows that of %s: not sorted", tp, last)
		case !env.HasPartition(tp):
			r.Fail("an offset of %s, which the catalog does not have", tp)
		case metadataTooLarge(o.Metadata):
			r.Fail("an offset with %d bytes of metadata", len(o.Metadata))
		}
		g.Offsets[tp] = o
		last = tp
	}
}

// AppendOffsets ends a command with offsets and their leader epochs.
func AppendOffsets(b []byte, offsets []OffsetToCommit) []byte {
	b = binary.AppendUvarint(b, uint64(len(offsets)))
	for _, o := range offsets {
		b = appendCommitted(b, o.TP, o.Offset, o.Metadata)
	}
	return appendEpochs(b, offsets)
}

// ReadOffsets reads what AppendOffsets wrote.
func ReadOffsets(r *codec.Reader) (offsets []OffsetToCommit) {
	for range r.Each("offsets", minCommittedSize) {
		var o OffsetToCommit
		o.TP, o.Offset, o.Metadata = readCommitted(r)
		offsets = append(offsets, o)
	}
	readLeaderEpochs(r, offsets)
	return offsets
}
