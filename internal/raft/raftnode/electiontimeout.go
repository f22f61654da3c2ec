package raftnode

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/raft/raftnode/diskguard"
)

// An election may have to wait for five fsyncs in sequence: two on the candidate, one that a voter has already begun, and two more
// on that voter. With a fixed timeout, an election on slow disks might never finish. The election timeout therefore adapts to the
// duration of this node's fsyncs and to the response times of its voters.
//
// The heartbeat timeout keeps its configured value, because heartbeats wait for no disk and the read lease depends on it.

const (
	// syncsPerElection covers the five fsyncs of an election, with a margin.
	syncsPerElection = 8
	// slowVoteValidFor is how long a slow vote extends the election timeout, unless a leader is elected earlier.
	slowVoteValidFor = time.Minute
	// maxVoteTimeouts caps the measured duration of a vote, as a multiple of the election timeout.
	maxVoteTimeouts    = 4
	maxElectionTimeout = time.Minute
)

// electionTimer measures how long a group's votes take.
type electionTimer struct {
	mu      sync.Mutex    // guards what follows, and the changes of Raft's configuration
	term    uint64        // of the newest election in which a voter has responded
	maxVote time.Duration // upper bound on the measured duration of a vote in that election
	slowest time.Duration
	at      time.Time // when slowest was measured
	ended   time.Time // when this node last learned of a leader
}

// DiskPace returns how fast the disk of data_dir stores Raft's entries and votes. Any goroutine may call it.
func (n *Node) DiskPace() diskguard.Pace { return n.disk.Pace() }

// ElectionTimeout returns how long a candidate waits for votes now: raft.election_timeout, or more on slow machines. It also
// bounds each step of a leadership transfer. Any goroutine.
func (g *Group) ElectionTimeout() time.Duration {
	if r := g.Raft(); r != nil {
		return r.ReloadableConfig().ElectionTimeout
	}
	return g.n.cfg.Timing.ElectionTimeout
}

// noteVote is called when a voter has responded, even if the term of the election has already ended.
func (g *Group) noteVote(term uint64, took time.Duration) {
	g.liveness.elections.count(term, took, g.ElectionTimeout())

	if r := g.Raft(); r != nil {
		g.adjustElectionTimeout(r)
	}
}

func (e *electionTimer) count(term uint64, took, timeout time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if time.Since(e.ended) < took {
		return // a leader was found without this vote
	}
	if term > e.term {
		e.term = term
		e.maxVote = maxVoteTimeouts * timeout
	}

	// A single stall does not predict the next attempt, so the measured duration is capped.
	if took = min(took, e.maxVote); took > e.slowest || time.Since(e.at) >= slowVoteValidFor {
		e.slowest = took
		e.at = time.Now()
	}
}

// end is called when the node learns of a leader. It discards the measurements. Otherwise a vote that was delayed by a stall would
// slow down the next election, although the disk has recovered.
func (e *electionTimer) end() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.slowest = 0
	e.at = time.Time{}
	e.ended = time.Now()
}

func (e *electionTimer) sinceEnd() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.ended)
}

// adjustElectionTimeout sets Raft's election timeout to what the measured fsyncs and votes require.
func (g *Group) adjustElectionTimeout(r *raft.Raft) {
	e := &g.liveness.elections
	e.mu.Lock()
	defer e.mu.Unlock()

	least := g.n.cfg.Timing.ElectionTimeout
	oneSync := g.n.disk.LastKnown()
	need := syncsPerElection * oneSync
	if time.Since(e.at) < slowVoteValidFor {
		need = max(need, 2*e.slowest+syncsPerElection/2*oneSync)
	}
	need = max(min(need, maxElectionTimeout), least)

	c := r.ReloadableConfig()
	fits := need == c.ElectionTimeout || need > least && (need-c.ElectionTimeout).Abs() < c.ElectionTimeout/8
	if fits {
		return
	}

	if err := reloadElectionTimeout(r, c, need); err != nil {
		g.log.Warn("cannot change the election timeout", "group", g.ID, "error", err)
		return
	}
	g.log.Debug("the election timeout changed", "group", g.ID, "timeout", need.String(), "sync", oneSync.String())
}

// reloadElectionTimeout changes the election timeout, even for an election in progress. hashicorp/raft notifies a candidate of a new
// configuration only if the heartbeat timeout has decreased. The function therefore raises the heartbeat timeout by a nanosecond,
// and then restores it. A longer heartbeat timeout cannot violate a read lease.
func reloadElectionTimeout(r *raft.Raft, c raft.ReloadableConfig, timeout time.Duration) error {
	longer := c
	longer.HeartbeatTimeout++
	longer.ElectionTimeout = timeout + 1
	if err := r.ReloadConfig(longer); err != nil {
		return err
	}

	c.ElectionTimeout = timeout
	return r.ReloadConfig(c)
}

// candidacy returns this node's name as Raft stores it in a vote, or nil unless it is a candidate.
func (g *Group) candidacy(trans raft.Transport) []byte {
	if r := g.Raft(); r == nil || r.State() != raft.Candidate {
		return nil
	}
	return trans.EncodePeer(g.n.serverID(), trans.LocalAddr())
}

// votedRecently reports whether this node has voted in the given term or a later one, and that election has neither produced a
// leader nor timed out.
func (g *Group) votedRecently(s *stores, term uint64) bool {
	return s.ballot.VotedWithin(term, min(g.ElectionTimeout(), g.liveness.elections.sinceEnd()))
}
