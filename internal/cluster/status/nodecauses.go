package status

import (
	"cmp"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

const (
	troubleshooting = "docs/operating/troubleshooting.md"
	lostMachine     = "docs/operating/lost-machine.md"
)

// LostBrokerDisk is the runbook for a broker that has lost its files.
const LostBrokerDisk = lostMachine + "#if-only-the-brokers-disk-is-lost"

// nodeCauses returns the first thing that is wrong with a node, if any. The rest usually follows from it.
func (s *Cluster) nodeCauses(n *Node) []finding.Finding {
	all := s.firstCause(n)
	for i := range all {
		all[i] = duringExchange(n, all[i].At(n.ID))
	}
	return all
}

func (s *Cluster) firstCause(n *Node) []finding.Finding {
	switch {
	case n.Membership == string(fsm.NodeAwaited) && !n.absence().rejected():
		return one(finding.New(finding.NodeAwaited, "node %d was added or replaced, and the new node has not joined", n.ID))
	case n.problemKind() == finding.StandsStill:
		return one(finding.New(finding.StandsStill, "node %d runs, but a Raft group stands still on it, as when its disk stalls", n.ID))
	case n.problemKind() == finding.OldRelease:
		return one(finding.New(finding.OldRelease, "node %d reports: %s", n.ID, n.Problem))
	case n.isOutside():
		return one(finding.New(n.problemKind(), "node %d runs, but does not vote: %s", n.ID, n.Problem))
	case s.isHidden(n):
		return nil
	case !n.Alive:
		return one(s.absenceCause(n))
	case n.State == NodeStopping:
		return one(finding.New(finding.NodeStopping, "node %d was told to stop", n.ID))
	case s.isSilent(n):
		return one(finding.New(finding.NodeSilent, "node %d has been %s: it is busy, or has just failed", n.ID, s.StateOf(n)))
	case n.Witness && len(n.joinWait.partners) > 0:
		return one(n.joinWait.cause(n.ID))
	case n.Witness:
		return nil
	case n.Broker.State != "up":
		return one(brokerCause(n))
	}

	if causes := s.quarantineCauses(n); causes != nil {
		return causes
	}
	return s.lagCauses(n)
}

func (s *Cluster) absenceCause(n *Node) finding.Finding {
	a := n.absence()
	say := func(kind finding.Kind, why string) finding.Finding {
		if a.DiskWasLow {
			why += "; its disk was full when it was last heard"
		}
		return finding.New(kind, "node %d is %s: %s", n.ID, a, why)
	}

	switch {
	case a.Fault == transport.FaultCertificate:
		return say(finding.CertificateRefused, "it runs, but a certificate is not accepted: "+a.Reason).
			WithNext("check raft.tls with lockstep doctor on nodes %d and %d", n.ID, s.NodeID)
	case a.Fault == transport.FaultRefused:
		return say(finding.HandshakeRefused, "it runs, but the handshake is refused: "+a.Reason)
	case a.HeardBy != 0:
		return say(finding.LinkCut, fmt.Sprintf("node %d hears it, and node %d does not", a.HeardBy, s.NodeID)).
			WithNext("check the network and firewalls between nodes %d and %d", s.NodeID, n.ID)
	case a.Fault == transport.FaultNoListener:
		return s.ifLost(n, say(finding.NodeDown, "nothing listens at "+n.Raft).
			WithNext("start Lockstep there, and read its log if it fails"))
	case a.Fault == transport.FaultName:
		return s.ifLost(n, say(finding.NodeDown, "the host of "+n.Raft+" does not resolve").
			WithNext("start that machine or container, or correct its name in DNS"))
	case a.Fault == transport.FaultOther:
		return say(finding.NodeDown, "connections to "+n.Raft+" fail: "+a.Reason).
			WithNext("check what listens there, and read that node's log")
	}
	return s.ifLost(n, say(finding.NodeDown, n.Raft+" does not respond, so its machine is off, hangs or is cut off"))
}

// ifLost offers a replacement only if the running brokers are known to have all its records.
func (s *Cluster) ifLost(n *Node, f finding.Finding) finding.Finding {
	if s.whyUncounted() != "" || s.lacksLastReplica() || s.hidesTopics() || n.hasStrayRecords() {
		return f.WithNext("%s; keep its disks, which may have the only copy", f.Next)
	}
	return f.WithNext("%s; replace it only if the machine or its disk is lost", f.Next).WithPage(lostMachine)
}

func brokerCause(n *Node) finding.Finding {
	switch cmp.Or(n.Broker.Fault, finding.OfOlderBrokerError(n.Broker.Error)) {
	case finding.BrokerDown:
		return finding.New(finding.BrokerDown, "node %d runs, but its broker does not: nothing listens at its broker.bootstrap_server", n.ID)
	case finding.BrokerHangs:
		return finding.New(finding.BrokerHangs, "node %d runs, but its broker accepts connections and does not respond, or is out of reach: %s", n.ID, n.Broker.Error)
	default:
		return finding.New(finding.BrokerUnusable, "node %d runs, but cannot use its broker: %s", n.ID, n.Broker.Error)
	}
}

func (s *Cluster) quarantineCauses(n *Node) []finding.Finding {
	var f finding.Finding
	switch quarantined := s.quarantinedOn(n); {
	case quarantined != nil:
		f = quarantineCause(n.ID, quarantined)
	case len(n.Rebuilds) > 0:
		f = finding.New(finding.BadReplica, "the broker of node %d had a bad replica of topic %s", n.ID, n.Rebuilds[0].Topic)
	default:
		return nil
	}

	if len(n.Rebuilds) == 0 {
		return one(f)
	}

	f.What += "; rebuild of " + n.Rebuilds[0].Topic + ": " + rebuildText(n.Rebuilds[0])
	if slices.ContainsFunc(n.Rebuilds, needsOperator) {
		return one(f)
	}

	next := "the node rebuilds the topic by itself: wait with lockstep status --wait 24h"
	if f.Kind == finding.DirectWrite {
		next = "point every application at the nodes; " + next
	}
	return one(f.WithNext("%s", next))
}

// quarantinedOn returns the quarantined partitions that a node has announced. Those lists are capped.
func (s *Cluster) quarantinedOn(n *Node) (all []apply.PartitionStatus) {
	for _, m := range s.replicasOf(n) {
		for _, p := range m.Offline {
			if p.State == string(apply.StateQuarantined) {
				all = append(all, p)
			}
		}
	}
	return all
}

func quarantineCause(node int32, quarantined []apply.PartitionStatus) finding.Finding {
	first := quarantined[0]
	where := fmt.Sprintf("%s/%d", first.Topic, first.Partition)
	if len(quarantined) > 1 {
		where += " and other partitions"
	}

	switch repair.CauseOf(first.Reason) {
	case repair.CauseForeign:
		return finding.New(finding.DirectWrite, "the broker of node %d has records in %s that its node did not write: they were written directly to it, "+
			"or are from before this data_dir (%s)", node, where, first.Reason)
	case repair.CauseBaseOffset, repair.CauseTooLong:
		return finding.New(finding.DirectWrite, "the broker of node %d has records in %s that were written directly to it, past the cluster (%s)", node, where, first.Reason)
	default:
		return finding.New(finding.BadReplica, "node %d quarantines %s: %s", node, where, first.Reason)
	}
}

func needsOperator(r monitor.RebuildStatus) bool {
	return r.Stage == monitor.StageRequest || r.Stage == monitor.StageFrozen
}

// lagCauses explains a running broker that lacks records.
func (s *Cluster) lagCauses(n *Node) []finding.Finding {
	counted := s.Counted()
	if counted.Tolerates < 0 || s.lacksLastReplica() || n.diskIsFull() || s.hasAt(n.ID, finding.BrokerStuck) {
		return nil // waiting may not help, and another cause says why
	}

	lacks := func(p safety.UnderReplicated) bool { return slices.Contains(p.Incomplete, n.ID) }
	switch {
	case n.problemKind() == finding.NodeJoining:
		return one(n.joinWait.cause(n.ID))
	case n.copies():
		return one(finding.New(finding.Copying, "the broker of node %d is being filled: %s", n.ID, whyCopied(n.Recovery.Paths)))
	case s.lagsForItsDisk(n.ID):
		return nil // see addSickness
	case slices.ContainsFunc(s.replicasOf(n), func(m *Replica) bool { return m.Slow && m.CatchUpSeconds == 0 }):
		return one(finding.New(finding.BrokerSlow, "the broker of node %d is slow, and does not keep up", n.ID))
	case slices.ContainsFunc(counted.Partitions, lacks) && !s.has(finding.KeyConflict):
		return one(finding.New(finding.CatchingUp, "the broker of node %d has not caught up", n.ID))
	}
	return nil
}

func (n *Node) copies() bool { return n.Recovery != nil && n.Recovery.Copy != nil }

// whyCopied names a reason only if the node has had no other since its start, because the counters do not say which came last.
func whyCopied(paths map[apply.Path]uint64) string {
	others := paths[apply.PathCopy] + paths[apply.PathAdopt] + paths[apply.PathQuarantine]
	if paths[apply.PathWiped] > 0 && others == 0 {
		return "its replicas were empty, so it has lost its data or is new"
	}
	return "it lacks records, as after a lost disk, a long stop, an adoption or a restore"
}
