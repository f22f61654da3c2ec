package consumers

import (
	"encoding/binary"
	"math"

	"lockstep/fsm/codec"
)

// The bodies of the commands in generation.go, and a generation in a state.
// Numbers are uvarints, strings and bytes have their length before them.
//
//	begin    number term, string group, number generation, roster
//	assign   number term, string group, number generation, assignments
//	replace  number term, string group, number generation, string old id, member
//
//	roster       byte 0 (the classic protocol), string protocol type, protocol and
//	             leader, count members
//	member       string id, instance, client id, client host, number session and
//	             rebalance timeout, count protocols: string name, bytes metadata
//	assignments  count, bytes of each
//
//	generation of a state  number (0: none), and if there is one: byte 1 if
//	             assigned, bytes roster, bytes assignments if assigned

// classicRoster is the only kind of roster. Members of the consumer protocol are stored in
// another form.
const classicRoster = 0

// The smallest encodings in bytes, by which counts are checked before memory is allocated.
const (
	minMemberSize  = 7
	minOfferedSize = 2
)

// Body encodes the command.
func (a *BeginGeneration) Body() []byte {
	b := appendFence(nil, a.Term, a.Group, a.Number)
	return appendRoster(b, &a.Roster)
}

// Body encodes the command.
func (a *AssignGeneration) Body() []byte {
	b := appendFence(nil, a.Term, a.Group, a.Number)
	return appendAssignments(b, a.Assignments)
}

// Body encodes the command.
func (a *ReplaceMember) Body() []byte {
	b := appendFence(nil, a.Term, a.Group, a.Number)
	return appendMember(codec.AppendString(b, a.Old), &a.Member)
}

func appendFence(b []byte, term uint64, group string, generation int32) []byte {
	b = binary.AppendUvarint(b, term)
	b = codec.AppendString(b, group)
	return binary.AppendUvarint(b, uint64(generation))
}

func appendRoster(b []byte, r *Roster) []byte {
	b = append(b, classicRoster)
	for _, s := range []string{r.ProtocolType, r.Protocol, r.Leader} {
		b = codec.AppendString(b, s)
	}
	b = binary.AppendUvarint(b, uint64(len(r.Members)))
	for i := range r.Members {
		b = appendMember(b, &r.Members[i])
	}
	return b
}

func appendMember(b []byte, m *GroupMember) []byte {
	for _, s := range []string{m.ID, m.Instance, m.ClientID, m.ClientHost} {
		b = codec.AppendString(b, s)
	}
	b = binary.AppendUvarint(b, uint64(m.SessionMs))
	b = binary.AppendUvarint(b, uint64(m.RebalanceMs))
	return appendProtocols(b, m.Protocols)
}

func appendProtocols(b []byte, protocols []OfferedProtocol) []byte {
	b = binary.AppendUvarint(b, uint64(len(protocols)))
	for _, p := range protocols {
		b = codec.AppendBytes(codec.AppendString(b, p.Name), p.Metadata)
	}
	return b
}

func appendAssignments(b []byte, assignments [][]byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(assignments)))
	for _, a := range assignments {
		b = codec.AppendBytes(b, a)
	}
	return b
}

// The results of the next functions alias the input in their encoded fields, which Apply copies.

// ReadBeginGeneration reads what Body wrote.
func ReadBeginGeneration(r *codec.Reader) *BeginGeneration {
	a := new(BeginGeneration)
	a.Term, a.Group, a.Number = readFence(r)
	a.encoded = r.Rest
	a.Roster = readRoster(r)
	return a
}

// ReadAssignGeneration reads what Body wrote.
func ReadAssignGeneration(r *codec.Reader) *AssignGeneration {
	a := new(AssignGeneration)
	a.Term, a.Group, a.Number = readFence(r)
	a.encoded = r.Rest
	a.Assignments = readAssignments(r)
	return a
}

// ReadReplaceMember reads what Body wrote.
func ReadReplaceMember(r *codec.Reader) *ReplaceMember {
	a := new(ReplaceMember)
	a.Term, a.Group, a.Number = readFence(r)
	a.Old = r.String("member id")
	a.Member = readMember(r)
	return a
}

func readFence(r *codec.Reader) (term uint64, group string, generation int32) {
	term = r.Number("term", math.MaxUint64)
	group = r.String("consumer group")
	if generation = r.Int31("generation"); generation == 0 {
		r.Fail("a generation without a number")
	}
	return term, group, generation
}

func readRoster(r *codec.Reader) (roster Roster) {
	if kind := r.Number("kind of roster", math.MaxUint8); kind != classicRoster {
		r.Fail("a roster of kind %d", kind)
	}
	roster.ProtocolType = r.String("protocol type")
	roster.Protocol = r.String("protocol")
	roster.Leader = r.String("leader")
	for range r.Each("members", minMemberSize) {
		roster.Members = append(roster.Members, readMember(r))
	}
	return roster
}

func readMember(r *codec.Reader) (m GroupMember) {
	m.ID = r.String("member id")
	m.Instance = r.String("instance")
	m.ClientID = r.String("client id")
	m.ClientHost = r.String("client host")
	m.SessionMs = r.Int31("session timeout")
	m.RebalanceMs = r.Int31("rebalance timeout")
	m.Protocols = readProtocols(r)
	return m
}

func readProtocols(r *codec.Reader) (all []OfferedProtocol) {
	for range r.Each("protocols", minOfferedSize) {
		all = append(all, OfferedProtocol{Name: r.String("protocol"), Metadata: r.Owned("metadata")})
	}
	return all
}

func readAssignments(r *codec.Reader) (all [][]byte) {
	for range r.Each("assignments", 1) {
		all = append(all, r.Owned("assignment"))
	}
	return all
}

// appendTo encodes a generation of a state; g may be nil.
func (g *Generation) appendTo(b []byte) []byte {
	if g == nil {
		return append(b, 0)
	}
	b = binary.AppendUvarint(b, uint64(g.Number))
	b = codec.AppendBytes(append(b, codec.Flag(g.Assigned)), g.roster)
	if g.Assigned {
		b = codec.AppendBytes(b, g.assignments)
	}
	return b
}

// readGeneration reads what appendTo wrote. The result does not alias the input.
func readGeneration(r *codec.Reader) *Generation {
	g := &Generation{Number: r.Int31("generation")}
	if g.Number == 0 {
		return nil
	}
	g.Assigned = r.Flag("assigned")
	g.roster = r.Owned("roster")
	if g.Assigned {
		g.assignments = r.Owned("assignments")
	}
	if r.Err != nil {
		return nil
	}
	roster, err := g.Roster()
	if err != nil {
		r.Fail("roster of generation %d: %v", g.Number, err)
		return nil
	}
	g.Size = len(roster.Members)
	if all, err := g.Assignments(); err != nil || g.Assigned && (g.Size == 0 || g.Size != len(all)) {
		r.Fail("assignments of generation %d do not fit its members", g.Number)
	}
	return g
}
