package status

import (
	"slices"

	"lockstep/internal/sys/finding"
)

// One cause has many symptoms: a dead node also lacks replicas, and leaves Raft groups without a leader. Scripts get all of them.
// People get the cause, and a symptom only if nothing explains it.

var (
	symptomsOfANode = []finding.Kind{finding.NodeUnavailable, finding.NotFollowing, finding.Lagging, finding.ReplicaIncomplete, finding.Excused}
	symptomsOfAny   = []finding.Kind{finding.NoLeader, finding.PartitionsOffline, finding.OneCopy}
	symptomsOfDisks = []finding.Kind{finding.ProducersRefused, finding.CopiesWait, finding.DisksFilling}

	// Every node also complains of what it cannot do without a majority.
	symptomsOfNoMajority = []finding.Kind{finding.ACLsUnconfirmed, finding.TransactionStuck, finding.QueueStuck, finding.TakingOver,
		finding.ProducersSlowed, finding.LogGrowing, finding.OldRelease}
)

func isSymptom(kind finding.Kind) bool {
	return slices.Contains(symptomsOfANode, kind) || slices.Contains(symptomsOfAny, kind)
}

// explainSymptoms sets ExplainedBy. The first of s.Findings are the causes.
func (s *Cluster) explainSymptoms(causes int) {
	var explaining []*finding.Finding
	for i := range s.Findings {
		f := &s.Findings[i]
		if i < causes || f.Kind == finding.BrokerStuck || f.Kind == finding.KeyConflict || f.Kind == finding.TwoClusters || isOfDiskPace(f.Kind) {
			explaining = append(explaining, f)
		}
	}

	for i := causes; i < len(s.Findings); i++ {
		f := &s.Findings[i]
		j := slices.IndexFunc(explaining, func(cause *finding.Finding) bool {
			return cause != f && cause.ExplainedBy == "" && s.explains(cause, f)
		})

		switch {
		case f.ExplainedBy != "":
		case j >= 0:
			cause := explaining[j]
			f.ExplainedBy = cause.Kind
			if f.Level.Compare(cause.Level) < 0 {
				cause.Level = f.Level
			}
		case isSymptom(f.Kind):
			explaining = append(explaining, f) // it stands for those of the other Raft groups
		}
	}
}

func (s *Cluster) explains(cause, f *finding.Finding) bool {
	switch {
	case cause.Kind == finding.TwoClusters:
		// All other advice assumes one cluster, and may cost the records of the other.
		return f.Level != finding.Warning && (f.Kind != finding.TwoClusters || f.Node > cause.Node)
	case isSymptom(cause.Kind):
		return cause.Kind == f.Kind && cause.Node == f.Node
	case isOfDiskPace(cause.Kind):
		return cause.Node == f.Node && (f.Kind == finding.Lagging || f.Kind == finding.ReplicaIncomplete) && s.lagsForItsDisk(f.Node)
	case cause.Kind == finding.SingleBroker:
		return false
	case f.Kind == finding.Exchanging:
		return cause.Node == f.Node && slices.Contains(partsOfAnExchange, cause.Kind) // see duringExchange
	case slices.Contains(symptomsOfDisks, f.Kind):
		return cause.Kind == finding.DiskFull
	case slices.Contains(symptomsOfNoMajority, f.Kind):
		return f.Level != finding.Warning && s.concernsAll(cause) && !s.Counted().AnyMajority
	case slices.Contains(symptomsOfANode, f.Kind):
		return s.concernsAll(cause) || s.concerns(cause, f.Node)
	}
	return slices.Contains(symptomsOfAny, f.Kind) && cause.Kind != finding.DiskFull
}

// concernsAll reports whether a cause makes the asked node's view of every other node worthless, or secondary.
func (s *Cluster) concernsAll(cause *finding.Finding) bool {
	return cause.Kind == finding.NoMajority || cause.Node == s.NodeID && s.AskedIsOutside()
}

func (s *Cluster) concerns(cause *finding.Finding, node int32) bool {
	switch cause.Kind {
	case finding.NoCompleteReplica, finding.KeyConflict:
		return true
	case finding.DiskFull:
		return slices.Contains(s.nodesWhere((*Node).diskIsFull), node)
	default:
		return cause.Node == node
	}
}
