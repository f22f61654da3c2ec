package status

import (
	"maps"
	"slices"

	"lockstep/internal/sys/finding"
)

func (n *Node) inOtherCluster() bool { return n.ProblemKind == finding.TwoClusters }

// addOtherCluster reports a split brain, with the members of the other cluster. It includes nodes that this cluster does not list,
// because a node that bootstrapped a cluster alone does not list its peers.
func (s *Cluster) addOtherCluster(rejected map[int32]finding.Reason) {
	reasons := maps.Clone(rejected)
	for i := range s.Nodes {
		reasons[s.Nodes[i].ID] = finding.Because(s.Nodes[i].ProblemKind, s.Nodes[i].Problem)
	}
	for _, id := range slices.Sorted(maps.Keys(reasons)) {
		if why := reasons[id]; why.Kind == finding.TwoClusters {
			s.addTwoClusters(finding.New(why.Kind, "node %d: %s", id, why.Text).At(id))
		}
	}
}

// addTwoClusters adds a split brain as the cause of every other problem, which hides them. Their advice assumes a single cluster,
// and following it could lose the other cluster's records.
func (s *Cluster) addTwoClusters(f finding.Finding) {
	s.addDecisiveCause(f, func(later finding.Finding) bool { return later.Level != finding.Warning })
}

// twoClustersSummary is the summary in a split brain. The usual answers assume a single cluster.
func (s *Cluster) twoClustersSummary() Summary {
	here := "node " + itoa(s.NodeID) + " reaches no majority of its own cluster"
	if s.Safety.AnyMajority {
		here = "the cluster of node " + itoa(s.NodeID) + " has a majority"
	}

	return Summary{
		Records:  Answer{LevelBad, atRisk, "there are two clusters, and neither has the other's records"},
		Clients:  Answer{LevelBad, "partly served", "each client sees only the cluster of the node that it reaches; " + here},
		Findings: s.Shown(),
	}
}
