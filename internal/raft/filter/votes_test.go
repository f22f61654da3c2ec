package filter

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"lockstep/transport"
)

// newer is the end of a log that is more up to date than that of node 1.
var newer = position{2, 1}

func termOfRefusedVoteIsOnDisk(r *rig) error {
	r.start(three)
	if r.peers[2].getsVote(5, position{}) {
		r.t.Fatal("an empty log gets a vote")
	}

	if term, _ := r.store.GetUint64([]byte("CurrentTerm")); term != 5 {
		return fmt.Errorf("the node has responded in term 5, and its disk has term %d", term)
	}
	return nil
}

// All peers of the rig have the same address. Their requests name them as EncodePeer does.
func TestCandidatesWithOneAddressGetOneVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		r.start(three)
		for range 2 {
			if !r.peers[2].getsVote(2, first) {
				t.Fatal("the first candidate gets no vote, or none when it asks again")
			}
		}
		if r.peers[3].getsVote(2, first) {
			t.Error("the node votes twice in a term")
		}
	})
}

func successorOfAServerDoesNotVoteForIt(r *rig) error {
	r.peers[2].serverID = "2.successor"
	r.start([]int32{1, 2})
	if within(5*timeout, func() bool { return r.raft.State() == raft.Leader }) {
		return errors.New("the node is elected by a server that is not in its configuration")
	}
	return nil
}

// Node 1 is a learner itself, as far as it knows.
func promotedCandidateIsElected(r *rig) error {
	r.start([]int32{2}, 1, 3)
	if !r.peers[3].getsPreVote(2, newer) || !r.peers[3].getsVote(2, newer) {
		return errors.New("a candidate is refused because the voter lacks its promotion")
	}
	return nil
}

func unknownCandidateIsElected(r *rig) error {
	r.start(three)
	if r.peers[4].getsPreVote(2, position{}) {
		r.t.Fatal("a server with an older log gets a pre-vote")
	}

	if !r.peers[4].getsPreVote(2, newer) || !r.peers[4].getsVote(2, newer) {
		return errors.New("a candidate is refused because it joined while the voter was away")
	}
	return nil
}

// Two nodes with short logs must not shut out the only one that can win.
func onePreVoteAtATime(r *rig) error {
	r.start([]int32{1, 2, 3, 4})
	p := r.peers
	got := []bool{p[2].getsPreVote(2, first), p[2].getsPreVote(2, first), p[3].getsPreVote(2, first), p[4].getsPreVote(2, newer), p[2].getsPreVote(2, first)}
	if !slices.Equal(got, []bool{true, true, false, true, false}) {
		return fmt.Errorf("the pre-votes are %v", got)
	}
	return nil
}

func noPreVoteDuringAnElection(r *rig) error {
	r.start(three)
	r.votedLately.Store(true)
	if r.peers[2].getsPreVote(2, first) {
		return errors.New("a second election may begin while the first goes on")
	}
	return nil
}

// obeys sends a TimeoutNow, and reports whether node 1 starts an election that voters may not refuse.
func (r *rig) obeys(sender int32, term, lastIndex uint64) bool {
	p := r.peers[sender]
	_, _ = ask[raft.TimeoutNowResponse](p, &transport.TimeoutNowRequest{RPCHeader: p.header(), Term: term, LastIndex: lastIndex}, nil)
	return r.asksAsSuccessor()
}

func (r *rig) asksAsSuccessor() bool {
	pass(timeout / 2)
	return slices.ContainsFunc(take[raft.RequestVoteRequest](r.peers[2]), func(q *raft.RequestVoteRequest) bool { return q.LeadershipTransfer })
}

// follow starts node 1 as a follower of node 3 in term 3, with entries up to index 2.
func (r *rig) follow() {
	r.start(three)
	if !r.peers[3].appends(3, first, 1, 1) {
		r.t.Fatal("the leader is rejected")
	}
}

func timeoutNowOfAnEarlierTerm(r *rig) error {
	r.follow()
	if r.obeys(3, 2, 2) || r.raft.CurrentTerm() != 3 {
		return errors.New("a TimeoutNow of term 2 deposes the leader of term 3")
	}
	if !r.obeys(3, 3, 2) {
		return errors.New("the leader's own TimeoutNow is ignored")
	}
	return nil
}

func timeoutNowOfAFormerLeader(r *rig) error {
	r.follow()
	if r.obeys(2, 3, r.raft.LastIndex()) || r.raft.CurrentTerm() != 3 {
		return errors.New("a TimeoutNow of node 2 deposes node 3")
	}
	return nil
}

func timeoutNowAfterMoreEntries(r *rig) error {
	r.follow()
	if r.obeys(3, 3, 1) || r.raft.CurrentTerm() != 3 {
		return errors.New("a transfer that the leader has given up deposes it")
	}
	return nil
}

// The request has passed the filter in term 2, and reaches the main loop in term 3.
func timeoutNowThatWasOvertaken(r *rig) error {
	r.follow()
	r.trans.Campaign(r.t.Context(), 2)
	if r.asksAsSuccessor() {
		return errors.New("the voters may not refuse an election that no leader has asked for")
	}
	return nil
}
