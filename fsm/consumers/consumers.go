// Package consumers is the catalog's consumer group state: committed offsets, staged offsets, the members of both protocols,
// the commands that change them, and their encoding. Like package fsm, which dispatches the commands here, it is deterministic:
// no clock, randomness or I/O.
package consumers

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/fsm/sharestate"
)

// State holds all consumer groups. It is modified in place.
type State struct {
	Groups map[string]*Group
	// Configs are by group. Each inner map is replaced, never modified.
	Configs map[string]map[string]string

	// Deleted has the time, on the replicated clock, at which each offset or group was last deleted. It may have been recreated.
	Deleted      map[OffsetKey]int64
	deletedBytes int
	deleting     deleting

	// LastStaged is the sequence number of the newest staged offset.
	LastStaged uint64
	staged     map[string]map[partlog.TP][]*stagedOffset // by consumer group, in the order of staging

	index index
}

// New returns a state without consumer groups.
func New() *State {
	return &State{Groups: make(map[string]*Group), Configs: make(map[string]map[string]string),
		Deleted: make(map[OffsetKey]int64), staged: make(map[string]map[partlog.TP][]*stagedOffset), index: newIndex()}
}

// Catalog is what consumer groups ask of the rest of the catalog.
type Catalog interface {
	HasPartition(partlog.TP) bool
	Partitions(topic uint64) int32
	TopicName(topic uint64) string
	IsCurrentTerm(term uint64) bool
	IsCoordinator(slot int, epoch, proposalNumber int64) bool
}

// Env is the context in which a command is applied or a state is encoded.
type Env struct {
	Catalog
	ClockMs    int64                 // the replicated clock
	StateEpoch sharestate.StateEpoch // of the entry

	// What the catalog's feature level allows.
	Generations, ConsumerProtocol, LeaderEpochs, Shares, Streams, Deletions bool
	// RemovedClients says that each encoded group has a list of client ids. Only feature level 13 has it, and nothing uses it.
	RemovedClients bool
}

// Result is the outcome of a command.
type Result struct {
	Code    int16   // Kafka's error code, if the command was refused and changed nothing
	Message string  // why
	Codes   []int16 // of CommitOffsets: for each partition of each commit; nil if all are 0
}

func rejected(code int16, format string, args ...any) Result {
	return Result{Code: code, Message: fmt.Sprintf(format, args...)}
}

// Apply applies a command of this package, and returns false for any other.
func (s *State) Apply(env Env, args any) (Result, bool) {
	defer s.endDeletions(env)
	switch a := args.(type) {
	case *CommitOffsets:
		return s.commitOffsets(env, a), true
	case *DeleteGroup:
		return s.deleteGroup(env, a), true
	case *DeleteOffsets:
		return s.deleteOffsets(env, a), true
	case *TouchGroups:
		for _, name := range a.Groups {
			if g := s.Groups[string(name)]; g != nil {
				g.LastMemberMs = env.ClockMs
			}
		}
		return Result{}, true
	case *ExpireOffsets:
		return s.expireOffsets(env, a), true
	case *BeginGeneration:
		return env.fenced(a.Term, func() Result { return s.beginGeneration(env, a) }), true
	case *AssignGeneration:
		return env.fenced(a.Term, func() Result { return s.assignGeneration(a) }), true
	case *ReplaceMember:
		return env.fenced(a.Term, func() Result { return s.replaceMember(a) }), true
	case *UpdateMembers:
		return env.fenced(a.Term, func() Result { return s.updateMembers(env, a) }), true
	case *ResumeGeneration:
		return env.fenced(a.Term, func() Result { return s.resumeGeneration(env, a) }), true
	case *AlterShareOffsets:
		return env.fenced(a.Term, func() Result { return s.alterShareOffsets(env, a) }), true
	case *AlterConfig:
		return s.alterConfig(env, a), true
	}
	return Result{}, false
}

// fenced applies a coordinator's decision only if it was made in the entry's Raft term.
func (env Env) fenced(term uint64, apply func() Result) Result {
	if !env.IsCurrentTerm(term) {
		return rejected(kerr.NotCoordinator.Code, "decided in term %d, but the entry has another term", term)
	}
	return apply()
}

// Has reports whether a consumer group has had members, or has committed or staged offsets.
func (s *State) Has(group string) bool { return s.Groups[group] != nil || s.staged[group] != nil }

// Size estimates the bytes of AppendTo. It errs on the high side, and visits every committed offset.
func (s *State) Size() (n int) {
	n = s.deletedBytes
	for name, g := range s.Groups {
		n += len(name) + g.size()
	}
	for name, config := range s.Configs {
		n += len(name) + 192*len(config)
	}
	return n
}

// Memory estimates the bytes on the heap. It visits every committed offset.
func (s *State) Memory() int {
	n := s.Size() + s.index.memory()
	for _, g := range s.Groups {
		n += (offsetMemory - offsetBytes) * len(g.Offsets)
	}
	return n
}

// The size of an offset without its metadata.
const (
	offsetBytes  = 48  // encoded
	offsetMemory = 110 // in a map that is partly empty
)

// Group is a consumer group that has committed offsets or had members. It is
// modified in place: readers copy what they need.
type Group struct {
	LastMemberMs int64 // the replicated clock when the consumer group last had members; 0: never
	Offsets      map[partlog.TP]CommittedOffset

	Generation *Generation    // of the classic protocol; nil if there was none since CoordinatorLevel
	Members    *ModernMembers // of the consumer protocol; nil if the last members used the classic one
	Shared     SharedTopics   // nil unless it is a share group, which always has Members

}

// HasMembers says whether a consumer group has members.
func (g *Group) HasMembers() bool {
	return g.Generation != nil && g.Generation.Size > 0 || g.Members.Size() > 0
}

// Size counts the coordinator's memory use, which is far larger than the encoding.
const (
	groupBytes     = 512 // without offsets and members
	partitionBytes = 128 // of a member's assignment or target
	nameBytes      = 32  // of a topic that a member subscribes to
	topologyFactor = 16  // for a decoded topology and its plan
)

func (g *Group) size() int {
	n := groupBytes
	for _, t := range g.Shared {
		n += 32 * (1 + len(t.Starts))
	}
	for _, o := range g.Offsets {
		n += offsetBytes + len(o.Metadata)
	}
	if g.Generation != nil {
		n += len(g.Generation.roster) + len(g.Generation.assignments)
	}
	if g.Members != nil {
		n += topologyFactor*len(g.Members.Topology) + len(g.Members.ShutdownMemberID)
		for id, m := range g.Members.members {
			n += 8 + len(id) + len(m.raw) + m.decoded
		}
	}
	return n
}
