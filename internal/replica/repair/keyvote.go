package repair

import (
	"fmt"
	"slices"
)

// comparedPeer is the result of comparing the local replica's keys with one peer's.
type comparedPeer struct {
	peerTrust
	found keyDifferences
}

func (p comparedPeer) agrees() bool { return p.found.first() == nil }

// keyVote decides whether the local replica has the correct last values. Its methods have no side effects.
type keyVote struct {
	own   int // the local replica's weight
	peers []comparedPeer
}

func (v keyVote) differing() []comparedPeer {
	return slices.DeleteFunc(slices.Clone(v.peers), comparedPeer.agrees)
}

// confirms reports whether the vote confirms the local replica. No peer may differ. In addition, either all replicas have taken
// part, or two agree of which one is confirmed and the other at least independent. Two replicas that have both restarted do not
// confirm each other while a third is down, because someone may have removed the same segment from both. others are the nodes that
// should have a replica, if known.
func (v keyVote) confirms(others []int32, known bool) bool {
	if len(v.differing()) > 0 {
		return false
	}

	highest := weightNone
	for _, peer := range v.peers {
		highest = max(highest, peer.weight)
	}

	absent := func(node int32) bool { return !slices.Contains(nodesOf(v.peers), node) }
	return v.own+highest > weightConfirmed || known && !slices.ContainsFunc(others, absent)
}

// outvotedBy returns the nodes whose replicas prove the local replica wrong, and the reason. It returns nil if there is no proof.
// A peer that is wrong itself does not count: if all nodes quarantined their replicas, none would be left to copy from.
func (v keyVote) outvotedBy() (nodes []int32, why string) {
	sound := slices.DeleteFunc(v.differing(), func(peer comparedPeer) bool { return peer.found.wrong[remote] != nil })

	for _, peer := range sound {
		if d := peer.found.wrong[local]; d != nil {
			return nodesOf(sound), fmt.Sprintf("offset %d: %s: this broker is missing a record that no log cleaner can have removed", d.Offset(), d.against(peer.node))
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
