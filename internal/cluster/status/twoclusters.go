package status

import (
	"maps"
	"slices"
	"strings"

	"lockstep/internal/raft/raftnode/othercluster"
)

// TellsOfTwoClusters reports whether a problem or a refusal is about another cluster with the same cluster.id.
func TellsOfTwoClusters(text string) bool { return othercluster.Mentioned(text) }

func (n *Node) inOtherCluster() bool { return TellsOfTwoClusters(n.Problem) }

// addOtherCluster reports members of another cluster that this one does not list, as a lone founder does not list its peers.
func (s *Cluster) addOtherCluster(rejected map[int32]string, listed []int32) {
	for _, id := range slices.Sorted(maps.Keys(rejected)) {
		if TellsOfTwoClusters(rejected[id]) && !slices.Contains(listed, id) {
			s.Problems = append(s.Problems, "node "+itoa(id)+": "+rejected[id])
		}
	}
}

// twoClustersSummary replaces the summary if there are two clusters. All other advice assumes one, and may cost the records of
// the other.
func (s *Cluster) twoClustersSummary() (Summary, bool) {
	i := slices.IndexFunc(s.Problems, TellsOfTwoClusters)
	if i < 0 {
		return Summary{}, false
	}

	here := "node " + itoa(s.NodeID) + " reaches no majority of its own"
	if s.Counted().AnyMajority {
		here = "that of node " + itoa(s.NodeID) + " has a majority"
	}
	what, _, _ := strings.Cut(s.Problems[i], "; ")

	return Summary{
		Records: Answer{LevelBad, atRisk, "there are two clusters, and neither has the other's records"},
		Clients: Answer{LevelBad, "partly served", "each sees only the cluster of the node that it reaches; " + here},
		Causes:  []Cause{{LevelBad, what, "stop the clients, keep all disks, and choose the cluster that stays: " + othercluster.Page}},
	}, true
}
