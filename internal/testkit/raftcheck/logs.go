package raftcheck

import (
	"slices"

	"lockstep/internal/testkit/raftwire"
)

type entry struct {
	node     int32 // that had it first
	checksum uint32
	previous raftwire.Position // the zero value if it is not known
}

// noteEntries checks Log Matching by the induction of section 5.3: index and term decide an entry's contents and its predecessor.
func (c *Checker) noteEntries(node int32, previous raftwire.Position, entries []raftwire.Entry) {
	for _, e := range entries {
		known := c.entries[e.Position]
		if known == nil {
			known = &entry{node: node, checksum: e.Checksum}
			c.entries[e.Position] = known
			if e.Voters != nil {
				c.configurations = append(c.configurations, e)
			}
		}

		if known.checksum != e.Checksum {
			c.violate(LogMatching, "%s has different contents on nodes %d and %d", e.Position, known.node, node)
		}
		if previous.Index != 0 {
			c.link(node, previous, e.Position)
		}
		previous = e.Position
	}
}

// link notes that one entry follows another in a node's log.
func (c *Checker) link(node int32, previous, next raftwire.Position) {
	switch e := c.entries[next]; {
	case e.previous == previous:
	case e.previous.Index != 0:
		c.violate(LogMatching, "%s follows %s on node %d, and %s on node %d", next, e.previous, e.node, previous, node)
	case previous.Index+1 != next.Index || previous.Term > next.Term:
		c.violate(LogMatching, "%s follows %s on node %d", next, previous, node)
	default:
		e.previous = previous
		if previous.Term != next.Term {
			c.noteFirstEntry(node, previous, next.Term)
		}
	}
}

// noteFirstEntry notes the end of the log to which the leader of a term has appended its first entry.
func (c *Checker) noteFirstEntry(node int32, previous raftwire.Position, term uint64) {
	l := c.leaderOf(term)
	if l.inherited.Index != 0 {
		c.violate(LeaderAppendOnly, "term %d begins after %s, and on node %d after %s", term, l.inherited, node, previous)
	}
	l.inherited = previous
	c.checkCompleteness(term)
}

// entryAt returns the entry at an index of the log that ends with last, or last if that log is shorter. known is false if a
// predecessor on the way has not been seen.
func (c *Checker) entryAt(last raftwire.Position, index uint64) (p raftwire.Position, known bool) {
	for last.Index > index {
		e := c.entries[last]
		if e == nil || e.previous.Index == 0 {
			return raftwire.Position{}, false
		}
		last = e.previous
	}
	return last, true
}

// noteCommitIndex checks the commit index of an AppendEntries request.
func (c *Checker) noteCommitIndex(m *raftwire.Message) {
	last := m.Last()
	if m.Commit > last.Index {
		c.violate(ProvenCommit, "node %d sends node %d the commit index %d in term %d, in a request that ends with %s",
			m.From.Node, m.To.Node, m.Commit, m.Term, last)
	}

	if p, known := c.entryAt(last, m.Commit); known && p.Index > 0 {
		c.commit(m.From.Node, p, m.Term)
	}
}

// commit notes that a node treats the log up to last as committed, in a term or before it.
func (c *Checker) commit(node int32, last raftwire.Position, term uint64) {
	for p := last; p.Index > 0; {
		first, known := c.committed[p.Index]
		if known && first != p.Term {
			c.violate(StateMachineSafety, "node %d commits or applies %s, and an entry of term %d was committed at that index", node, p, first)
			return
		}
		if known {
			break
		}
		c.committed[p.Index] = p.Term
		p, _ = c.entryAt(p, p.Index-1)
	}

	if last.Index > c.lastCommitted.Index {
		c.lastCommitted = last
	}
	if last.Index > c.committedBy[term] {
		c.committedBy[term] = last.Index
		for later := term + 1; later <= c.newestTerm; later++ {
			c.checkCompleteness(later)
		}
	}
}

// Configurations returns the voters of the newest committed configuration, and of all that may still be committed.
func (c *Checker) Configurations() (voters [][]string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	var committed raftwire.Entry
	for _, e := range c.configurations {
		switch {
		case c.committed[e.Index] == e.Term && e.Index > committed.Index:
			committed = e
		case e.Index > c.lastCommitted.Index && e.Term >= c.lastCommitted.Term:
			voters = append(voters, e.Voters)
		}
	}
	if committed.Index > 0 {
		voters = slices.Insert(voters, 0, committed.Voters)
	}
	return voters
}
