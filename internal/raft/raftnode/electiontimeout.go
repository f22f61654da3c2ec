package raftnode

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/sys/mutant"
)

// An election must fit two syncs of the candidate, and two of a voter that may be in a third. With a fixed timeout, slow disks
// would never end one. So the election timeout follows this node's syncs, and the time that its voters took.
//
// The heartbeat timeout stays as it is configured. Heartbeats wait for no disk, and only that timeout bounds the read lease.

const (
	// syncsPerElection is those five, and a margin.
	syncsPerElection = 8
	// slowVoteCountsFor is how long the time of a vote counts, unless a leader is found before.
	slowVoteCountsFor = time.Minute
	// longestVote is in election timeouts.
	longestVote        = 4
	maxElectionTimeout = time.Minute
)

// electionTimer is what a group knows of the time that its elections need.
type electionTimer struct {
	mu      sync.Mutex    // guards what follows, and the changes of Raft's configuration
	term    uint64        // of the newest election in which a voter has responded
	most    time.Duration // the most that a vote of that election counts
	slowest time.Duration
	at      time.Time // when slowest was measured
	ended   time.Time // when this node last learned of a leader
}

// DiskPace says how fast the disk of data_dir takes Raft's entries and votes. Any goroutine.
func (n *Node) DiskPace() diskguard.Pace { return n.disk.Pace() }

// ElectionTimeout returns how long a candidate waits for votes now: raft.election_timeout, or more on slow machines. It also
// bounds each step of a leadership transfer. Any goroutine.
func (g *Group) ElectionTimeout() time.Duration {
	if r := g.Raft(); r != nil {
		return r.ReloadableConfig().ElectionTimeout
	}
	return g.n.cfg.Timing.ElectionTimeout
}

// noteVote is called when a voter has responded, even if its term is over.
func (g *Group) noteVote(term uint64, took time.Duration) {
	g.liveness.elections.count(term, took, g.ElectionTimeout())

	if r := g.Raft(); r != nil {
		g.fitElectionTimeout(r)
	}
}

func (e *electionTimer) count(term uint64, took, timeout time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if time.Since(e.ended) < took {
		return // a leader was found without this vote
	}
	if term > e.term {
		e.term, e.most = term, longestVote*timeout
	}

	// A stall says little of the next attempt, so it counts only up to a bound.
	if took = min(took, e.most); took > e.slowest || time.Since(e.at) >= slowVoteCountsFor {
		e.slowest, e.at = took, time.Now()
	}
}

// end is called when the node learns of a leader. It forgets the votes: one that met a stall would make the next election wait
// for a disk that is well again.
func (e *electionTimer) end() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.slowest, e.at, e.ended = 0, time.Time{}, time.Now()
}

func (e *electionTimer) sinceEnd() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.ended)
}

// fitElectionTimeout changes Raft's election timeout if the machines need another.
func (g *Group) fitElectionTimeout(r *raft.Raft) {
	e := &g.liveness.elections
	e.mu.Lock()
	defer e.mu.Unlock()

	least, oneSync := g.n.cfg.Timing.ElectionTimeout, g.n.disk.LastKnown()
	need := syncsPerElection * oneSync
	if time.Since(e.at) < slowVoteCountsFor {
		need = max(need, 2*e.slowest+syncsPerElection/2*oneSync)
	}
	need = max(min(need, maxElectionTimeout), least)

	c := r.ReloadableConfig()
	fits := need == c.ElectionTimeout || need > least && (need-c.ElectionTimeout).Abs() < c.ElectionTimeout/8
	if fits || mutant.On(mutant.FixedTimeouts) {
		return
	}

	if err := reloadElectionTimeout(r, c, need); err != nil {
		g.log.Warn("cannot change the election timeout", "group", g.ID, "error", err)
		return
	}
	g.log.Debug("the election timeout changed", "group", g.ID, "timeout", need.String(), "sync", oneSync.String())
}

// reloadElectionTimeout also reaches an election that is under way. Raft tells a candidate of a new configuration only if the
// heartbeat timeout has shrunk, so that grows by a nanosecond first. A longer one breaks no promise.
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

// votedLately reports whether this node has voted in a term or a later one, in an election that has had no winner and no timeout.
func (g *Group) votedLately(s *stores, term uint64) bool {
	return s.ballot.VotedWithin(term, min(g.ElectionTimeout(), g.liveness.elections.sinceEnd()))
}
