// Package raftwire reads the Raft messages on a simulated network, so that a test can observe and disturb each one. It shares no
// code with package transport, whose mistakes it would otherwise repeat.
package raftwire

import (
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// Kind is the kind of a request, and of its response.
type Kind string

// The first three are AppendEntries.
const (
	Heartbeat     Kind = "heartbeat"     // has neither a previous entry, nor entries, nor a commit index
	Entries       Kind = "entries"       // may have none
	Configuration Kind = "configuration" // one of its entries is a configuration
	PreVote       Kind = "pre-vote"
	Vote          Kind = "vote"
	Snapshot      Kind = "snapshot"
	TimeoutNow    Kind = "timeout-now"
)

// Kinds returns all kinds.
func Kinds() []Kind {
	return []Kind{Heartbeat, Entries, Configuration, PreVote, Vote, Snapshot, TimeoutNow}
}

// Server is one incarnation of a node. A node that replaces another has its id, but has made none of its promises.
type Server struct {
	Node        int32  `json:"node_id"`
	Incarnation string `json:"incarnation"`
}

// Position names an entry.
type Position struct{ Index, Term uint64 }

func (p Position) String() string { return fmt.Sprintf("entry %d of term %d", p.Index, p.Term) }

// Entry is an entry of a Raft log without its data.
type Entry struct {
	Position
	Checksum uint32   // of its type and data
	Voters   []string // server ids; nil unless it is a configuration
}

// EntryOf describes an entry.
func EntryOf(l *raft.Log) Entry {
	e := Entry{Position: Position{l.Index, l.Term}, Checksum: crc32.Update(uint32(l.Type), crc32.IEEETable, l.Data)}
	if l.Type != raft.LogConfiguration {
		return e
	}

	for _, s := range raft.DecodeConfiguration(l.Data).Servers {
		if s.Suffrage == raft.Voter {
			e.Voters = append(e.Voters, string(s.ID))
		}
	}
	if l.Index == 1 { // each founder writes the first configuration with the addresses that it knows
		e.Checksum = crc32.ChecksumIEEE(fmt.Append(nil, e.Voters))
	}
	return e
}

// Message is a request or a response.
type Message struct {
	Group    uint32
	From, To Server
	Kind     Kind
	Response bool
	Term     uint64 // 0 in a TimeoutNow, and in a response that is an error

	Previous Position // the entry before Entries, or the last entry of a snapshot or of a candidate's log
	Entries  []Entry
	Commit   uint64

	Accepted bool // the response reports success, or grants the vote
}

// Last returns the last entry that an AppendEntries request proves to be in the leader's log.
func (m *Message) Last() Position {
	if len(m.Entries) == 0 {
		return m.Previous
	}
	return m.Entries[len(m.Entries)-1].Position
}
