package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
)

// quarantineCause explains a node's quarantined replicas and rebuilds, with one topic as the example. It prefers a topic that waits
// for an operator.
func (s *Cluster) quarantineCause(n *Node) finding.Finding {
	quarantined := s.quarantinedOn(n)
	if len(n.Rebuilds) == 0 {
		return describeQuarantine(n.ID, quarantined[0], len(quarantined) > 1)
	}

	r := n.Rebuilds[max(0, slices.IndexFunc(n.Rebuilds, needsOperator))]
	f := finding.New(finding.BadReplica, "the broker of node %d had a bad replica of topic %s", n.ID, r.Topic)
	isOlderTopic := false // if the topic predates the node, no application is writing directly to the broker
	if i := slices.IndexFunc(quarantined, func(p apply.PartitionStatus) bool { return p.TopicID == r.TopicID }); i >= 0 {
		f = describeQuarantine(n.ID, quarantined[i], len(quarantined) > 1)
		isOlderTopic = repair.StepOf(quarantined[i].Reason) != ""
	}

	_, next := advice.Split(r.Reason)
	if next == f.Next {
		return f // the rebuild is blocked by the cause of the quarantine, which f already describes
	}

	f.What += "; rebuild of " + r.Topic + ": " + rebuildText(r)
	switch {
	case next != "":
	case r.Stage == announce.StageRequest:
		return f // without a step in the reason, the request could decide a conflict
	case r.Stage == announce.StageFrozen:
		next = "keep that broker's data, and run lockstep verify; only if another node has a correct replica, " + advice.Rebuild(r.Topic, "--force")
	default:
		next = "the node rebuilds the topic by itself: wait with lockstep status --wait 24h"
	}

	if f.Kind == finding.DirectWrite && !isOlderTopic {
		next = "point every application at the nodes; " + next
	}
	return f.WithNext("%s", next)
}

func needsOperator(r announce.RebuildStatus) bool {
	_, next := advice.Split(r.Reason)
	return next != "" || r.Stage == announce.StageRequest || r.Stage == announce.StageFrozen
}

// quarantinedOn returns the quarantined partitions that a node has announced. Those lists are capped.
func (s *Cluster) quarantinedOn(n *Node) (all []apply.PartitionStatus) {
	for _, m := range s.replicasOf(n) {
		for _, p := range m.Offline {
			if p.State == replicastate.Quarantined {
				if len(s.Nodes) == 1 { // no other node can return
					p.Reason = strings.TrimSuffix(p.Reason, apply.LastReplicaHint)
				}
				all = append(all, p)
			}
		}
	}
	return all
}

func describeQuarantine(node int32, p apply.PartitionStatus, hasOthers bool) finding.Finding {
	where := fmt.Sprintf("%s/%d", p.Topic, p.Partition)
	if hasOthers {
		where += " and other partitions"
	}

	f := finding.New(finding.BadReplica, "node %d quarantines %s", node, where)
	switch repair.CauseOf(p.Reason) {
	case repair.CauseForeign:
		f = finding.New(finding.DirectWrite, "the broker of node %d has records in %s that its node did not write: they were written directly to it, "+
			"or are from before this data_dir", node, where)
	case repair.CauseBaseOffset, repair.CauseTooLong:
		f = finding.New(finding.DirectWrite, "the broker of node %d has records in %s that were written directly to it, bypassing the cluster", node, where)
	default:
	}

	cause, _ := advice.Split(p.Reason)
	f.What += ": " + cause
	f.Next = cmp.Or(repair.StepOf(p.Reason), f.Next)
	return f
}

// stageWords are the display texts of rebuild stages. The stage values themselves are a stable API.
var stageWords = map[string]string{
	announce.StageRequest:   "waiting for lockstep rebuild",
	announce.StageLock:      "waiting for the rebuild lock",
	announce.StageVerifying: "waiting for the other replicas to be scrubbed",
	announce.StageRemaking:  "recreating the topic",
}

// StageWords returns the stage of a rebuild as it is shown.
func StageWords(r announce.RebuildStatus) string { return cmp.Or(stageWords[r.Stage], r.Stage) }

// rebuildText returns the stage of a rebuild and what holds it up, without a next step.
func rebuildText(r announce.RebuildStatus) string {
	if detail, _ := advice.Split(r.Detail()); detail != "" {
		return StageWords(r) + " (" + detail + ")"
	}
	return StageWords(r)
}
