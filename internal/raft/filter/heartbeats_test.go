package filter

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

func heartbeatsDoNotWaitForTheDisk(r *rig) error {
	r.follow()
	r.store.stall.Store(int64(timeout / 2))
	go r.peers[3].appends(3, position{2, 3}, 1, 1)
	pass(timeout / 10)

	began := time.Now()
	if !r.peers[3].beats(3) || time.Since(began) > timeout/10 {
		return fmt.Errorf("the leader's heartbeat takes %s", time.Since(began))
	}
	if !r.peers[2].beats(4) || time.Since(began) < timeout/4 {
		return errors.New("a heartbeat raises the term while the main loop writes")
	}
	return nil
}

func followerWithAShortTimeoutHearsItsLeader(r *rig) error {
	const short = timeout / 20
	r.peers[2].timeout = short
	r.lead(three)

	for range 100 {
		take[raft.AppendEntriesRequest](r.peers[2])
		pass(short / 2)
		if len(take[raft.AppendEntriesRequest](r.peers[2])) == 0 {
			return errors.New("the follower hears nothing for half of its timeout")
		}
	}
	return nil
}

func suspendedLeaderStepsDown(r *rig) error {
	r.lead(three)
	take[raft.RequestPreVoteRequest](r.peers[2])
	r.trans.Suspend(time.Minute)
	if !within(3*timeout, func() bool { return r.raft.State() != raft.Leader }) {
		return errors.New("the leader keeps its followers")
	}

	r.trans.Resume()
	pass(10 * timeout)
	if len(take[raft.RequestPreVoteRequest](r.peers[2])) > 0 {
		return errors.New("the former leader does not let the others start an election first")
	}
	return nil
}

// Just before its restart, node 1 may have accepted a leader's request.
func voteWaitsForThePromise(r *rig) error {
	began := time.Now()
	r.start(three)
	if !r.peers[2].getsVote(2, first) {
		r.t.Fatal("the vote is refused")
	}

	if took := time.Since(began); took < MaxReadLease {
		return fmt.Errorf("the node votes %s after its start", took)
	}
	return nil
}

// The node starts an ordinary election just after it has accepted a request, as when its timer fires after a stall.
func candidacyWaitsForThePromise(r *rig) error {
	r.follow()
	pass(2 * MaxReadLease)
	r.peers[3].beats(3)
	pass(time.Millisecond)
	r.trans.Campaign(r.t.Context(), 0)

	pass(MaxReadLease * 9 / 10)
	if len(take[raft.RequestVoteRequest](r.peers[2])) > 0 {
		return errors.New("the node asks for votes while its leader relies on it")
	}
	pass(MaxReadLease / 5)
	if len(take[raft.RequestVoteRequest](r.peers[2])) == 0 {
		return errors.New("the node asks for no votes after its promise has ended")
	}
	return nil
}

func leaseCountsFromTheRequest(r *rig) error {
	const delay = 2 * MaxReadLease
	r.lead(three)
	r.peers[2].disturbWith(func(any) error {
		pass(delay)
		return nil
	})
	began := time.Now()
	pass(2 * delay)

	switch {
	case !r.trans.Followed(2, 2, began) || !r.trans.LeasedUntil(3, 2).After(time.Now()):
		return errors.New("responses do not count")
	case r.trans.Followed(2, 2, time.Now().Add(-delay)) || r.trans.LeasedUntil(2, 2).After(time.Now()):
		return errors.New("a slow response counts from its arrival")
	case r.trans.Followed(3, 3, began) || !r.trans.LeasedUntil(3, 3).IsZero():
		return errors.New("a response counts for another term")
	}
	return nil
}
