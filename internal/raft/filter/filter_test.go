package filter

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A scenario returns an error if an invariant is broken. It ends the test if it cannot bring about its situation.
type scenario func(*rig) error

var three = []int32{1, 2, 3}

// scenarios are the tests of each filter, by its type.
var scenarios = map[string]map[string]scenario{
	"filter.durableTerm":       {"refused vote": termOfRefusedVoteIsOnDisk},
	"filter.serverIdentity":    {"replaced server": successorOfAServerDoesNotVoteForIt},
	"*filter.suspension":       {"leader": suspendedLeaderStepsDown},
	"*filter.nonVoters":        {"removal": serverGetsItsRemovalWhenCommitted, "learner": learnerWaitsForTheFirstCommit},
	"filter.deposedLeader":     {"hanging request": deposedLeaderFallsSilent},
	"filter.commitLimit":       {"receiver": followerCommitsOnlyWhatIsProven, "sender": leaderClaimsOnlyWhatItProves},
	"*filter.timeoutNow":       {"earlier term": timeoutNowOfAnEarlierTerm, "older build": timeoutNowOfAFormerLeader, "given up": timeoutNowAfterMoreEntries, "overtaken": timeoutNowThatWasOvertaken},
	"*filter.readLease":        {"vote": voteWaitsForThePromise, "candidacy": candidacyWaitsForThePromise, "confirmation": leaseCountsFromTheRequest},
	"*filter.preVotes":         {"two candidates": onePreVoteAtATime, "election under way": noPreVoteDuringAnElection},
	"filter.anyCandidate":      {"promoted": promotedCandidateIsElected, "unknown": unknownCandidateIsElected},
	"*filter.heartbeats":       {"slow disk": heartbeatsDoNotWaitForTheDisk},
	"*filter.heartbeatPace":    {"short timeout": followerWithAShortTimeoutHearsItsLeader},
	"*filter.repeatedSnapshot": {"known entry": snapshotTakesNoEntriesAway},
	"*filter.replacedLog":      {"up to the snapshot": entriesFollowASnapshot(3), "beyond the snapshot": entriesFollowASnapshot(6)},
	"*filter.backoffLimit":     {"long absence": returningFollowerGetsEntriesAtOnce},
	"filter.observer":          {"match index": matchIndexIsReported},
}

// Each scenario must hold with all filters, and fail without its own. If the second part fails after an upgrade of the library,
// the filter may no longer be needed.
func TestEveryFilterIsNeeded(t *testing.T) {
	for _, f := range newFilters(new(Transport)) {
		name := nameOf(f)
		if len(scenarios[name]) == 0 {
			t.Errorf("%s has no scenario", name)
		}
		for title, run := range scenarios[name] {
			t.Run(name+"/"+title, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					if err := run(newRig(t, "")); err != nil {
						t.Error(err)
					}
				})
				synctest.Test(t, func(t *testing.T) {
					err := run(newRig(t, name))
					if err == nil {
						t.Error("the library keeps the invariant without the filter")
					}
					t.Log("without the filter:", err)
				})
			})
		}
	}
}

// Entries arrive once and in order, although the leader sends them ahead of its own write and Raft then asks to send
// them again. After a broken connection they first arrive outside a pipeline.
func TestEntriesArriveInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		r.lead([]int32{1, 2})
		r.sendAhead()
		r.store.stall.Store(int64(5 * time.Millisecond)) // longer than the way to the follower
		var ahead atomic.Int32
		r.peers[2].disturbWith(func(req any) error {
			written, err := r.store.LastIndex()
			if a, ok := req.(*raft.AppendEntriesRequest); ok && lastIndex(a) > written {
				ahead.Add(1)
			}
			return err
		})

		for i := range 200 {
			if i == 100 {
				r.peers[2].port.DropPeer(1)
				pass(timeout / 4)
			}
			r.must(r.raft.Apply([]byte("command"), 0).Error())
		}

		next := uint64(2)
		for _, a := range take[raft.AppendEntriesRequest](r.peers[2]) {
			for _, e := range a.Entries {
				if e.Index != next {
					t.Fatalf("entry %d arrives in the place of entry %d", e.Index, next)
				}
				next++
			}
		}
		if next != 203 {
			t.Errorf("the entries before %d have arrived", next)
		}
		if n := ahead.Load(); n <= 100 {
			t.Errorf("%d of 200 entries arrived before the leader had written them, want some on each of the two connections", n)
		}
	})
}
