package status

import (
	"maps"
	"slices"

	"lockstep/internal/sys/finding"
)

func (n *Node) inOtherCluster() bool { return n.problemKind() == finding.TwoClusters }

// addOtherCluster reports members of another cluster that this one does not list, as a lone founder does not list its peers.
func (s *Cluster) addOtherCluster(rejected map[int32]finding.Reason, listed []int32) {
	for _, id := range slices.Sorted(maps.Keys(rejected)) {
		if why := rejected[id]; why.Kind == finding.TwoClusters && !slices.Contains(listed, id) {
			s.add(finding.New(why.Kind, "node %d: %s", id, why.Text).At(id))
		}
	}
}

// twoClustersSummary takes the place of the answers, which assume one cluster.
func (s *Cluster) twoClustersSummary() Summary {
	here := "node " + itoa(s.NodeID) + " reaches no majority of its own"
	if s.Counted().AnyMajority {
		here = "that of node " + itoa(s.NodeID) + " has a majority"
	}

	return Summary{
		Records:  Answer{LevelBad, atRisk, "there are two clusters, and neither has the other's records"},
		Clients:  Answer{LevelBad, "partly served", "each sees only the cluster of the node that it reaches; " + here},
		Findings: s.Shown(),
	}
}
