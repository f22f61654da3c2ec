package repair

import (
	"fmt"
	"slices"
)

// comparedPeer is the result of comparing the local replica's keys with one peer's.
type comparedPeer struct {
	peerStanding
	found keyDifferences
}

func (p comparedPeer) agrees() bool { return p.found.first() == nil }

// keyVote decides whether the local replica has the right last values. It is pure.
type keyVote struct {
	own   int // weight
	peers []comparedPeer
}

func (v keyVote) differing() []comparedPeer {
	return slices.DeleteFunc(slices.Clone(v.peers), comparedPeer.agrees)
}

// confirms reports whether no peer differs, and either all replicas agree, or a confirmed one agrees with this independent one.
// Two that have both restarted confirm nothing while a third is away: somebody may have removed the same segment on both.
// others are the nodes that should have a replica, if known.
func (v keyVote) confirms(others []int32, known bool) bool {
	if len(v.differing()) > 0 {
		return false
	}

	highest := weightNone
	for _, peer := range v.peers {
		highest = max(highest, peer.weight)
	}

	absent := func(node int32) bool {
		return !slices.ContainsFunc(v.peers, func(peer comparedPeer) bool { return peer.node == node })
	}
	return v.own+highest > weightConfirmed || known && !slices.ContainsFunc(others, absent)
}

// against returns the nodes whose replicas show that the local one is wrong, and how. It returns nil if that is not certain.
// A peer that is wrong itself shows nothing: if all gave up their replicas, none would be left to copy from.
func (v keyVote) against() (nodes []int32, why string) {
	sound := slices.DeleteFunc(v.differing(), func(peer comparedPeer) bool { return peer.found.wrong[remote] != nil })

	for _, peer := range sound {
		if d := peer.found.wrong[local]; d != nil {
			return nodesOf(sound), fmt.Sprintf("offset %d: %s: this broker lacks a record that no log cleaner can have removed", d.Offset(), d.against(peer.node))
		}
	}

	own := v.own
	for _, peer := range v.peers {
		if peer.agrees() {
			own += peer.weight
		}
	}

	for _, peer := range sound {
		d := peer.found.first()
		alike := slices.DeleteFunc(slices.Clone(sound), func(other comparedPeer) bool { return *other.found.first() != *d })

		if weight := weightOf(alike); weight >= weightConfirmed && weight > own {
			return nodesOf(alike), fmt.Sprintf("offset %d: %s, which other replicas have confirmed", d.Offset(), d.against(peer.node))
		}
	}
	return nil, ""
}

func weightOf(peers []comparedPeer) (sum int) {
	for _, peer := range peers {
		sum += peer.weight
	}
	return sum
}

func nodesOf(peers []comparedPeer) (nodes []int32) {
	for _, peer := range peers {
		nodes = append(nodes, peer.node)
	}
	return nodes
}
