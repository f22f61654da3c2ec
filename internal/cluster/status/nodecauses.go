package status

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

const (
	troubleshooting = "docs/operating/troubleshooting.md"
	lostMachine     = "docs/operating/lost-machine.md"
)

// LostBrokerDisk is the runbook for a broker that has lost its files.
const LostBrokerDisk = lostMachine + "#if-only-the-brokers-disk-is-lost"

// addNodeCause reports the first thing that is wrong with a node, if any. The node's other findings usually follow from it.
func (s *Cluster) addNodeCause(n *Node) {
	f := s.nodeCause(n)
	if f.Kind == "" {
		return
	}

	isOfExchange := n.Exchange == announce.ExchangeRunning && slices.Contains(partsOfAnExchange, f.Kind)
	if isOfExchange {
		f = duringExchange(n, f)
	}
	s.addCause(f.At(n.ID), func(later finding.Finding) bool {
		return ofNode(n.ID)(later) || isOfExchange && later.Kind == finding.Exchanging && later.Node == n.ID
	})
}

// nodeCause returns the zero value if nothing is wrong with the node, or if another cause already explains the problem.
func (s *Cluster) nodeCause(n *Node) (none finding.Finding) {
	switch {
	case s.isHidden(n), n.ID == s.NodeID && n.isOutside(): // see addClusterCause
		return none
	case n.Membership == string(fsm.NodeAwaited) && !n.absence().Fault.Rejected():
		return n.awaitedCause()
	case n.isOutside(), n.ProblemKind == finding.StandsStill:
		return n.problemCause()
	case !n.Alive:
		return s.absenceCause(n)
	case n.State == NodeStopping:
		return finding.New(finding.NodeStopping, "node %d was told to stop", n.ID)
	case s.hasStaleReport(n):
		return finding.New(finding.NodeSilent, "node %d has been %s: it is busy, or has just failed", n.ID, s.StateOf(n))
	case n.Witness && n.ProblemKind == finding.NodeJoining:
		return n.joinWait.cause(n.ID)
	case n.Witness:
		return none
	case n.Broker.State != "up":
		return brokerCause(n)
	case len(n.Rebuilds) > 0 || s.quarantinedOn(n) != nil:
		return s.quarantineCause(n)
	}
	return s.lagCause(n)
}

func (n *Node) problemCause() finding.Finding {
	kind := n.ProblemKind
	if kind == finding.StandsStill {
		return finding.New(kind, "node %d runs, but a Raft group makes no progress on it, for example because its disk has stalled", n.ID)
	}
	return because(finding.New(kind, "node %d runs, but does not vote", n.ID), n.Problem)
}

// awaitedCause reports a node that has not joined yet. If a process runs under that id, it adds why the process is not admitted. It
// omits a wrong data_dir, which is the problem that the replacement solves.
func (n *Node) awaitedCause() finding.Finding {
	f := finding.New(finding.NodeAwaited, "node %d was added or replaced, and the new node has not joined", n.ID)
	if n.ProblemKind == finding.NotVoting {
		return because(f, n.Problem)
	}
	return f
}

func (s *Cluster) absenceCause(n *Node) finding.Finding {
	a := n.absence()
	say := func(kind finding.Kind, why string) finding.Finding {
		if a.DiskWasLow {
			why += "; its disk was full at its last report"
		}
		return finding.New(kind, "node %d is %s: %s", n.ID, a, why)
	}

	switch {
	case a.Fault == transport.FaultCertificate:
		return say(finding.CertificateRefused, "it runs, but a certificate is not accepted: "+a.Reason).
			WithNext("check raft.tls with lockstep doctor on nodes %d and %d", n.ID, s.NodeID)
	case a.Fault == transport.FaultRefused:
		return because(say(finding.HandshakeRefused, "it runs, but the handshake is refused"), a.Reason)
	case a.HeardBy != 0:
		return say(finding.LinkCut, fmt.Sprintf("node %d hears it, and node %d does not", a.HeardBy, s.NodeID)).
			WithNext("check the network and firewalls between nodes %d and %d", s.NodeID, n.ID)
	case a.Fault == transport.FaultNoListener:
		return s.withReplacementAdvice(n, say(finding.NodeDown, "nothing listens at "+n.Raft).
			WithNext("start Lockstep on that machine, and read its log if it fails; %s", advice.Firewall))
	case a.Fault == transport.FaultName:
		return s.withReplacementAdvice(n, say(finding.NodeDown, "the host of "+n.Raft+" does not resolve").
			WithNext("start that machine or container, or correct its name in DNS"))
	case a.Fault == transport.FaultOther:
		return say(finding.NodeDown, "connections to "+n.Raft+" fail: "+a.Reason).
			WithNext("check what listens at that address, and read that node's log; %s", advice.Firewall)
	}
	return s.withReplacementAdvice(n, say(finding.NodeDown, n.Raft+" does not respond, so its machine is off, hangs or is cut off"))
}

// withReplacementAdvice extends a finding's next step for the case that the node is lost. It suggests a replacement only if the
// running brokers are known to have all of the node's records.
func (s *Cluster) withReplacementAdvice(n *Node, f finding.Finding) finding.Finding {
	if s.whyUncounted() != "" || s.hasNoCompleteReplica() || s.hidesTopics() || n.hasStrayRecords() {
		return f.WithNext("%s; keep its disks, which may have the only copy", f.Next)
	}
	return f.WithNext("%s; replace it only if the machine or its disk is lost", f.Next).WithPage(lostMachine)
}

func brokerCause(n *Node) finding.Finding {
	switch n.Broker.Fault {
	case finding.BrokerDown:
		return finding.New(finding.BrokerDown, "node %d runs, but its broker does not: nothing listens at its broker.bootstrap_server", n.ID)
	case finding.BrokerHangs:
		return finding.New(finding.BrokerHangs, "node %d runs, but its broker accepts connections and does not respond, or cannot be reached: %s", n.ID, n.Broker.Error)
	case finding.ProtectionAdded:
		return finding.New(finding.ProtectionAdded, "node %d serves no client, because it does not enforce a new protection of its broker: %s", n.ID, n.Broker.Error)
	default:
		return because(finding.New(finding.BrokerUnusable, "node %d runs, but cannot use its broker", n.ID), n.Broker.Error)
	}
}

// lagCause explains why a running broker is behind.
func (s *Cluster) lagCause(n *Node) (none finding.Finding) {
	counted := s.Safety
	isIncomplete := func(p safety.UnderReplicated) bool { return slices.Contains(p.Incomplete, n.ID) }
	switch {
	case counted.Tolerates < 0 || s.hasNoCompleteReplica() || n.diskIsFull() || s.hasAt(n.ID, finding.BrokerStuck) || s.has(finding.BatchRefused):
		return none // waiting may not help, and another cause says why
	case n.ProblemKind == finding.NodeJoining:
		return n.joinWait.cause(n.ID)
	case n.copies():
		return finding.New(finding.Copying, "the broker of node %d is being filled: %s", n.ID, whyCopied(n.Recovery.Paths))
	case s.lagsForItsDisk(n.ID):
		return none // see addDegraded
	case slices.ContainsFunc(s.replicasOf(n), func(m *Replica) bool { return m.Slow && m.CatchUpSeconds == 0 }):
		return finding.New(finding.BrokerSlow, "the broker of node %d is slow, and does not keep up", n.ID)
	case slices.ContainsFunc(counted.Partitions, isIncomplete) && !s.has(finding.KeyConflict):
		return finding.New(finding.CatchingUp, "the broker of node %d has not caught up", n.ID)
	}
	return none
}

// addStuck reports the partitions that keep failing on a broker that is up.
func (s *Cluster) addStuck(n *Node) {
	for _, m := range s.replicasOf(n) {
		if m.stuck != "" {
			partition, reason, _ := strings.Cut(m.stuck, ": ")
			f := finding.New(finding.BrokerStuck, "node %d cannot open or connect %s", n.ID, partition).At(n.ID)
			s.addDecisiveCause(because(f, reason), func(later finding.Finding) bool {
				return ofNode(n.ID)(later) || later.Kind == f.Kind && later.Node == n.ID
			})
		}
	}
}

func (n *Node) copies() bool { return n.Recovery != nil && n.Recovery.Copy != nil }

// whyCopied explains why a broker is being filled. It gives a specific reason only if the node has had no other reason since its
// start, because the counters do not show which came last.
func whyCopied(paths map[apply.Path]uint64) string {
	others := paths[apply.PathCopy] + paths[apply.PathAdopt] + paths[apply.PathQuarantine]
	if paths[apply.PathWiped] > 0 && others == 0 {
		return "its replicas were empty, so it has lost its data or is new"
	}
	return "it is missing records, for example after a lost disk, a long stop, an adoption or a restore"
}
