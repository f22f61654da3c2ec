package divergence

import (
	"slices"

	"lockstep/internal/raft/digests"
	"lockstep/internal/sys/quorum"
)

// verdict is the result of comparing this node's state with a majority of a Raft group's voters. The zero value means that no
// majority agrees on a state.
type verdict struct {
	index   uint64  // the index at which a majority has the same digest
	against []int32 // that majority, if this node has another digest; sorted
	with    []int32 // the other nodes of that majority, if this node has its digest; sorted
}

// confirms reports whether a majority has this node's state at an index above after.
func (v verdict) confirms(after uint64) bool { return v.index > after && len(v.against) == 0 }

// judge returns the verdict at the newest index at which a majority agrees. others are the samples of the other voters, votes says
// whether this node counts towards the majority, and voters is the total number of voters.
func judge(own []digests.Sample, others map[int32][]digests.Sample, votes bool, voters int) verdict {
	for _, sample := range slices.Backward(own) {
		byDigest := make(map[uint64][]int32)
		for id, samples := range others {
			if digest, found := digestAt(samples, sample.Index); found {
				byDigest[digest] = append(byDigest[digest], id)
			}
		}

		agreeing := len(byDigest[sample.Digest])
		if votes {
			agreeing++
		}
		if agreeing >= quorum.Majority(voters) {
			return verdict{index: sample.Index, with: slices.Sorted(slices.Values(byDigest[sample.Digest]))}
		}

		for _, nodes := range byDigest {
			if len(nodes) >= quorum.Majority(voters) {
				slices.Sort(nodes)
				return verdict{index: sample.Index, against: nodes}
			}
		}
	}
	return verdict{}
}

// newestCommon compares two nodes at the newest index at which both have a digest. index is 0 if there is none.
func newestCommon(own, theirs []digests.Sample) (index uint64, equal bool) {
	for _, sample := range slices.Backward(own) {
		if digest, found := digestAt(theirs, sample.Index); found {
			return sample.Index, digest == sample.Digest
		}
	}
	return 0, false
}

func digestAt(samples []digests.Sample, index uint64) (digest uint64, found bool) {
	for _, s := range samples {
		if s.Index == index {
			return s.Digest, true
		}
	}
	return 0, false
}

// isUndecided reports whether the nodes differ at the newest index at which all of them have a digest, and v has not decided there.
func isUndecided(own []digests.Sample, others [][]digests.Sample, v verdict) bool {
	for _, sample := range slices.Backward(own) {
		allHave := true
		differs := false
		for _, samples := range others {
			digest, found := digestAt(samples, sample.Index)
			allHave = allHave && found
			differs = differs || digest != sample.Digest
		}
		if allHave {
			return differs && v.index < sample.Index
		}
	}
	return false
}
