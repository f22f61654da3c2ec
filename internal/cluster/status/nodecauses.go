package status

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
	"lockstep/transport"
)

const lostMachine = "docs/operating/lost-machine.md"

// LostBrokerDisk is the runbook for a broker that has lost its files.
const LostBrokerDisk = lostMachine + "#if-only-the-brokers-disk-is-lost"

// nodeCauses returns the first thing that is wrong with a node, if any. The rest usually follows from it.
func (s *Cluster) nodeCauses(n *Node) []Cause {
	name := "node " + itoa(n.ID)
	switch {
	case n.Membership == string(fsm.NodeAwaited) && !n.absence().rejected():
		return []Cause{{LevelWarn, name + " was added or replaced, and the new node has not joined",
			"start it with raft.join: true; see docs/operating/add-node.md or " + lostMachine}}
	case n.isOutside():
		return []Cause{outsideCause(n)}
	case s.isHidden(n):
		return nil
	case !n.Alive:
		return []Cause{s.absenceCause(n)}
	case n.State == NodeStopping:
		return []Cause{{LevelWarn, name + " was told to stop", "start it again when it has stopped"}}
	case s.isSilent(n):
		return []Cause{{LevelWarn, name + " has been " + s.StateOf(n) + ": it is busy, or has just failed", "run lockstep status again in a few seconds"}}
	case n.Witness:
		return nil
	case n.Broker.State != "up":
		return []Cause{brokerCause(n)}
	}

	if causes := s.quarantineCauses(n); causes != nil {
		return causes
	}
	return s.lagCauses(n)
}

func outsideCause(n *Node) Cause {
	c := causeFromText(n.Problem, troubleshooting)
	c.What = fmt.Sprintf("node %d runs, but does not vote: %s", n.ID, c.What)

	if n.MustBeReplaced() {
		c.Next = "check that its data_dir is the right one, and mounted; if that is lost, keep the broker's data: " + lostMachine
	}
	return c
}

func (s *Cluster) absenceCause(n *Node) Cause {
	a := n.absence()
	var why, next string
	switch {
	case a.Fault == transport.FaultCertificate:
		why = "it runs, but a certificate is not accepted: " + a.Reason
		next = fmt.Sprintf("check raft.tls with lockstep doctor on nodes %d and %d: docs/operating/certificates.md", n.ID, s.NodeID)
	case a.Fault == transport.FaultRefused:
		why = "it runs, but the handshake is refused: " + a.Reason
		next = "correct that on the node that differs from the others, and restart it"
	case a.HeardBy != 0:
		why = fmt.Sprintf("node %d hears it, and node %d does not", a.HeardBy, s.NodeID)
		next = fmt.Sprintf("check the network and firewalls between nodes %d and %d", s.NodeID, n.ID)
	case a.Fault == transport.FaultNoListener:
		why = "nothing listens at " + n.Raft
		next = "start Lockstep there, and read its log if it fails" + s.ifLost(n)
	case a.Fault == transport.FaultName:
		why = "the host of " + n.Raft + " does not resolve"
		next = "start that machine or container, or correct its name in DNS" + s.ifLost(n)
	case a.Fault == transport.FaultOther:
		why = "connections to " + n.Raft + " fail: " + a.Reason
		next = "check what listens there, and read that node's log"
	default:
		why = n.Raft + " does not respond, so its machine is off, hangs or is cut off"
		next = "check that machine, its Lockstep and the network" + s.ifLost(n)
	}

	if a.DiskWasLow {
		why += "; its disk was full when it was last heard"
	}
	return Cause{LevelBad, fmt.Sprintf("node %d is %s: %s", n.ID, a, why), next}
}

// ifLost offers a replacement only if the running brokers are known to have all its records.
func (s *Cluster) ifLost(n *Node) string {
	if s.whyUncounted() != "" || s.lacksLastReplica() || s.hidesTopics() || n.hasStrayRecords() {
		return "; keep its disks, which may have the only copy"
	}
	return "; if the machine or its disk is lost: " + lostMachine
}

func brokerCause(n *Node) Cause {
	if strings.Contains(n.Broker.Error, "connection refused") {
		return Cause{LevelBad,
			fmt.Sprintf("node %d runs, but its broker does not: nothing listens at its broker.bootstrap_server", n.ID),
			"start Kafka there with its files, and the node fills in what it lacks; if Kafka runs, correct that setting; " +
				"if it does not start, run lockstep doctor there; if its files are lost: " + LostBrokerDisk}
	}

	return Cause{LevelBad,
		fmt.Sprintf("node %d runs, but cannot use its broker: %s", n.ID, n.Broker.Error),
		"read Kafka's log there, and run lockstep doctor, which checks the broker's address, password and certificates"}
}

func (s *Cluster) quarantineCauses(n *Node) []Cause {
	next := "keep that broker's data, and see docs/operating/quarantine.md"
	if len(n.Rebuilds) > 0 && !slices.ContainsFunc(n.Rebuilds, needsOperator) {
		next = "the node rebuilds the topic by itself: " + waitForIt
	}

	for _, m := range s.replicasOf(n) {
		if len(m.Quarantined) == 0 {
			continue
		}

		partition, reason, _ := strings.Cut(m.Quarantined[0], ": ")
		switch cause := repair.CauseOf(reason); {
		case cause == repair.CauseForeign && topics.IsAboutUnboundTopic(reason):
			return []Cause{{LevelBad,
				fmt.Sprintf("the broker of node %d has records in %s that its node did not write: they are from before this data_dir, or from another program", n.ID, partition),
				"if a program wrote them, point it at the nodes; " + next}}
		case cause == repair.CauseForeign, cause == repair.CauseBaseOffset, cause == repair.CauseTooLong:
			return []Cause{{LevelBad,
				fmt.Sprintf("the broker of node %d has records in %s that were written directly to it, past the cluster", n.ID, partition),
				"point every application at the nodes; " + next}}
		default:
			return []Cause{{LevelBad, fmt.Sprintf("the replica of %s on the broker of node %d is %s", partition, n.ID, cause), next}}
		}
	}

	if len(n.Rebuilds) > 0 {
		return []Cause{{LevelWarn, fmt.Sprintf("the broker of node %d had a bad replica of topic %s", n.ID, n.Rebuilds[0].Topic), next}}
	}
	return nil
}

func needsOperator(r monitor.RebuildStatus) bool {
	return r.Stage == monitor.StageRequest || r.Stage == monitor.StageFrozen
}

// lagCauses explains a running broker that lacks records.
func (s *Cluster) lagCauses(n *Node) []Cause {
	counted := s.Counted()
	if counted.Tolerates < 0 || s.lacksLastReplica() || n.diskIsFull() || s.hasProblem("node "+itoa(n.ID)+" "+cannotOpen) {
		return nil // waiting may not help, and another cause says why
	}

	broker := "the broker of node " + itoa(n.ID)
	next := "stop no other node, and " + waitForIt
	lacks := func(p safety.UnderReplicated) bool { return slices.Contains(p.Incomplete, n.ID) }

	switch {
	case n.Problem == stillJoining:
		return []Cause{{LevelWarn, "node " + itoa(n.ID) + " is joining, and votes when its broker has everything", next}}
	case n.copies():
		return []Cause{{LevelWarn, broker + " is being refilled: " + whyCopied(n.Recovery.Paths), next}}
	case slices.ContainsFunc(s.replicasOf(n), func(m *Replica) bool { return m.Slow && m.CatchUpSeconds == 0 }):
		return []Cause{{LevelWarn, broker + " does not keep up", "check its disk, its CPU and Kafka's log"}}
	case slices.ContainsFunc(counted.Partitions, lacks) && s.keyConflicts() == nil:
		return []Cause{{LevelWarn, broker + " has not caught up", next + "; if it does not gain, check its disk and Kafka's log"}}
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
