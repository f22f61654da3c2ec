package raftcheck

import "lockstep/internal/testkit/raftwire"

// leader is what is known of the leader of a term.
type leader struct {
	server    raftwire.Server   // the zero value until it sends a request
	sent      map[uint64]uint64 // the term of each entry that its requests have named, by index
	inherited raftwire.Position // the end of its log when it was elected; the zero value until its first entry is seen
}

type ballot struct {
	voter raftwire.Server
	term  uint64
}

func (c *Checker) leaderOf(term uint64) *leader {
	if c.leaders[term] == nil {
		c.leaders[term] = &leader{sent: make(map[uint64]uint64)}
		c.newestTerm = max(c.newestTerm, term)
	}
	return c.leaders[term]
}

// noteLeader checks a request that only a leader sends.
func (c *Checker) noteLeader(m *raftwire.Message) {
	l := c.leaderOf(m.Term)
	if l.server != (raftwire.Server{}) && l.server != m.From {
		c.violate(ElectionSafety, "nodes %d and %d both lead in term %d", l.server.Node, m.From.Node, m.Term)
		return
	}
	l.server = m.From

	c.noteInLeadersLog(l, m, m.Previous)
	for _, e := range m.Entries {
		c.noteInLeadersLog(l, m, e.Position)
	}
}

func (c *Checker) noteInLeadersLog(l *leader, m *raftwire.Message, p raftwire.Position) {
	before, known := l.sent[p.Index]
	switch {
	case p.Term > m.Term:
		c.violate(LeaderAppendOnly, "node %d sends %s as the leader of term %d", m.From.Node, p, m.Term)
	case known && before != p.Term:
		c.violate(LeaderAppendOnly, "node %d sends %s as the leader of term %d, and had an entry of term %d there", m.From.Node, p, m.Term, before)
	}
	l.sent[p.Index] = p.Term
}

// checkCompleteness checks that the leader of a term was elected with every entry that earlier terms have committed.
func (c *Checker) checkCompleteness(term uint64) {
	l := c.leaders[term]
	if l == nil || l.inherited.Index == 0 {
		return
	}

	var need raftwire.Position
	for by, index := range c.committedBy {
		if by < term && index > need.Index {
			need = raftwire.Position{Index: index, Term: c.committed[index]}
		}
	}
	if need.Index == 0 {
		return
	}

	if has, known := c.entryAt(l.inherited, need.Index); known && has != need {
		c.violate(LeaderCompleteness, "the leader of term %d was elected with a log up to %s, which lacks the committed %s", term, l.inherited, need)
	}
}

// noteVote checks a voter's response to a candidate.
func (c *Checker) noteVote(m *raftwire.Message) {
	c.terms[m.From] = max(c.terms[m.From], m.Term)
	if !m.Accepted {
		return
	}

	b := ballot{m.From, m.Term}
	if first, voted := c.votes[b]; voted && first != m.To {
		c.violate(DurableVotes, "node %d votes for nodes %d and %d in term %d", m.From.Node, first.Node, m.To.Node, m.Term)
	}
	c.votes[b] = m.To
}

// Started checks the term with which a server has started.
func (c *Checker) Started(s raftwire.Server, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if term < c.terms[s] {
		c.violate(DurableVotes, "node %d starts in term %d, and has responded in term %d", s.Node, term, c.terms[s])
	}
}
