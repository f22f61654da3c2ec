package status

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/quorum"
	"lockstep/transport"
)

// Level says how urgent an answer is.
type Level string

const (
	LevelGood Level = "good"
	LevelWarn Level = "warn"
	LevelBad  Level = "bad"
)

const (
	unknown   = "unknown"
	atRisk    = "AT RISK"
	notServed = "NOT SERVED"
	// notReplicated is the normal state of a cluster of one, and so no alarm.
	notReplicated = "not replicated"
)

const (
	notAdopted    = "topics that are not adopted cannot be used"
	noCoordinator = "consumer groups and transactions have no coordinator"
)

// Answer is a verdict of one or two words, with the facts behind it.
type Answer struct {
	Level   Level
	Verdict string
	Detail  string
}

func (a Answer) String() string { return a.Verdict + ": " + a.Detail }

// IsUnknown reports whether the asked node cannot answer the question.
func (a Answer) IsUnknown() bool { return a.Verdict == unknown }

// IsNotServed reports whether the answer for clients is that none of them is served.
func (a Answer) IsNotServed() bool { return a.Verdict == notServed }

// AwaitsAdoption reports whether the answer for clients names topics that are not adopted. New topics may be usable meanwhile.
func (a Answer) AwaitsAdoption() bool { return strings.Contains(a.Detail, notAdopted) }

// Summary answers an operator's first questions: are the records safe, are clients served, what is wrong, and what to do next.
//
// Scripts search the output of lockstep status for the words of its headline and tables, such as healthy, alive, unreachable and
// leader. The summary's own texts must therefore avoid these words.
type Summary struct {
	Records  Answer
	Clients  Answer
	Findings []finding.Finding // as of Cluster.Shown
}

// Summary uses only fields that are in the JSON, so that the command line and the status page agree.
func (s *Cluster) Summary() Summary {
	if s.has(finding.TwoClusters) {
		return s.twoClustersSummary()
	}
	return Summary{Records: s.unlessStale(s.records()), Clients: s.unlessStale(s.clients()), Findings: s.Shown()}
}

// Partitions counts the partitions of all topics.
func (s *Cluster) Partitions() int { return max(s.Safety.Total, s.NotReady) }

func (s *Cluster) records() Answer {
	answer := s.replicatedRecords()
	if answer.Verdict == unknown {
		return answer
	}

	var outside []string
	if s.hidesTopics() {
		outside = append(outside, "topics that are not adopted are not replicated")
	}
	if ids := s.nodesWhere((*Node).hasStrayRecords); ids != nil {
		outside = append(outside, "records outside the cluster are only on "+NodeList(ids))
	}
	if outside == nil {
		return answer
	}

	if answer.Verdict != atRisk && answer.Verdict != notReplicated {
		answer.Level = LevelWarn
		answer.Verdict = "not all safe"
	}
	answer.Detail = strings.Join(append(outside, answer.Detail), "; ")
	return answer
}

// replicatedRecords judges the partitions that the cluster knows.
func (s *Cluster) replicatedRecords() Answer {
	if why := s.whyUncounted(); why != "" {
		return Answer{LevelWarn, unknown, why}
	}

	r := s.Safety
	count := fmt.Sprintf("%d of %d partitions are under-replicated", r.UnderReplicated, r.Total)
	if cutOff := s.nodesWhere(func(n *Node) bool { return n.absence().HeardBy != 0 }); cutOff != nil {
		count += fmt.Sprintf(" as node %d sees it, which cannot count the replicas of %s", s.NodeID, NodeList(cutOff))
	}

	switch {
	case r.Total == 0:
		return Answer{LevelGood, "none", "the cluster has no partitions"}
	case r.Fewest == 0:
		return Answer{LevelBad, atRisk, count + "; some have no complete replica on a running broker"}
	case s.has(finding.SharedBroker):
		return Answer{LevelBad, atRisk, "nodes share a broker, so there are fewer replicas than it seems"}
	case r.Fewest == 1 && len(s.Nodes) == 1:
		return Answer{LevelWarn, notReplicated, s.lossOfOnlyDisk()}
	case r.Fewest == 1 && r.UnderReplicated == 0:
		return Answer{LevelWarn, atRisk, "partitions have only 1 replica, so one lost disk loses their records"}
	case r.Fewest == 1:
		return Answer{LevelWarn, atRisk, count + "; the worst has only 1 complete replica"}
	case len(s.OneCopy) > 0:
		return Answer{LevelWarn, atRisk, "some records may be on one disk only; " + count}
	}

	return Answer{LevelGood, "safe", fmt.Sprintf("%s; each has %d or more complete replicas", count, r.Fewest)}
}

// lossOfOnlyDisk says what the loss of its broker's disk would cost a cluster of one.
func (s *Cluster) lossOfOnlyDisk() string {
	if b := s.Backup; b == nil || b.Age < 0 {
		return "the cluster has one machine, and no complete backup is known, so a lost disk may lose all records"
	}
	return "the cluster has one machine, so a lost disk loses the records that no backup on another disk has"
}

// whyUncounted returns why the count of replicas cannot be trusted, or "" if it can.
func (s *Cluster) whyUncounted() string {
	asked := "node " + itoa(s.NodeID)
	switch {
	case s.AskedIsOutside():
		return asked + " takes no part in the cluster" + s.askAnother()
	case s.Safety.Tolerates < 0:
		return "the newest records may be only on the nodes that are missing, so keep their disks"
	case s.catalogIsStale() && (s.Safety.Total == 0 || s.Safety.Fewest > 0): // a lost replica is lost in any catalog
		return asked + " may not know all topics yet"
	}
	return ""
}

// askAnother is the advice of a node that takes no part. The first node of a migration knows no other.
func (s *Cluster) askAnother() string {
	if len(s.Nodes) == 1 {
		return " yet"
	}
	return "; ask another node"
}

func (s *Cluster) clients() Answer {
	if s.AskedIsOutside() {
		return Answer{LevelBad, unknown, "node " + itoa(s.NodeID) + " serves no clients" + s.askAnother()}
	}
	if !s.Safety.AnyMajority {
		return s.clientsWithoutMajority()
	}
	if s.nodesWhere(func(n *Node) bool { return n.Broker.State == "up" }) == nil {
		return Answer{LevelBad, notServed, "no broker is up"}
	}

	if s.has(finding.OldRelease) && s.FeatureLevel < fsm.MinServingLevel {
		return Answer{LevelBad, notServed, "the cluster's feature level is too low"}
	}

	if s.has(finding.Leaving) {
		return Answer{LevelBad, notServed, "nodes refuse clients while the cluster returns to a single broker"}
	}

	if s.catalogIsStale() && s.hasCoordinator() {
		return Answer{LevelWarn, unknown, "node " + itoa(s.NodeID) + " may not know all topics yet"}
	}

	total := s.Partitions()
	online := fmt.Sprintf("%d of %d partitions are online", total-s.NotReady, total)

	offline := s.has(finding.PartitionsOffline)
	obstacles := s.obstacles()
	switch {
	case offline && s.NotReady == total:
		return Answer{LevelBad, notServed, online}
	case s.NotReady == total && !s.hasCoordinator():
		return Answer{LevelBad, notServed, "no partition is online, and " + noCoordinator}
	case total == 0 && s.hidesTopics():
		return Answer{LevelBad, notServed, strings.Join(obstacles, "; ")}
	case offline || obstacles != nil:
		return Answer{LevelBad, "partly served", strings.Join(append(obstacles, online), "; ")}
	case s.NotReady > 0:
		return Answer{LevelGood, "served", online + "; the others are being created"}
	case slices.ContainsFunc(s.Findings, mayAffectClients):
		return Answer{LevelWarn, "served", online + ", but the problems below may affect clients"}
	}
	return Answer{LevelGood, "served", online}
}

func (s *Cluster) clientsWithoutMajority() Answer {
	detail := "node " + itoa(s.NodeID) + " reaches no majority"
	mayRun := s.nodesWhere(func(n *Node) bool { return !n.Alive && n.absence().Fault != transport.FaultNoListener })
	if len(mayRun) >= quorum.Majority(len(s.Nodes)) {
		detail += "; if only this node is cut off, the other nodes serve the clients"
	}
	return Answer{LevelBad, notServed, detail}
}

// obstacles lists what stops clients of partitions that are online.
func (s *Cluster) obstacles() (all []string) {
	if s.has(finding.ProducersRefused) {
		all = append(all, "producers are refused")
	} else if s.has(finding.LimitReached) {
		all = append(all, "a limit refuses some requests")
	}

	if s.has(finding.WrongAddress) {
		all = append(all, "a node advertises a wrong address")
	}
	if s.has(finding.TransactionStuck, finding.QueueStuck) {
		all = append(all, "some consumers have to wait")
	}
	if s.has(finding.ProducersSlowed) {
		all = append(all, "producers have to wait")
	}
	if s.UnderMinInSync > 0 {
		all = append(all, fmt.Sprintf("%d partitions are below min.insync.replicas, and refuse acks=all", s.UnderMinInSync))
	}
	if s.hidesTopics() {
		all = append(all, notAdopted)
	}
	if !s.hasCoordinator() {
		all = append(all, noCoordinator)
	}
	return all
}

// hidesTopics reports whether a broker has topics that wait for adoption.
func (s *Cluster) hidesTopics() bool {
	return s.Unadopted > 0 || s.has(finding.EarlierCluster, finding.TakingOver)
}

// catalogIsStale reports whether the asked node's catalog may be out of date. It is false in a healthy cluster, where the node is at
// most a moment behind.
func (s *Cluster) catalogIsStale() bool { return !s.Healthy && !s.Safety.Current }

func (s *Cluster) hasCoordinator() bool { return len(s.Groups) > 0 && s.Groups[0].Leader > 0 }

// AskedIsOutside reports whether the asked node does not take part in the cluster, and therefore knows little about it.
func (s *Cluster) AskedIsOutside() bool { return s.AskedNode().isOutside() }

// hasStrayRecords reports whether a node has records that the cluster does not.
func (n *Node) hasStrayRecords() bool {
	return n.absence().StrayRecords > 0 || n.Recovery != nil && n.Recovery.Saved+n.Recovery.Unsaved > 0
}

// mayAffectClients reports whether a finding is a problem that may affect clients in ways that the summary cannot measure.
func mayAffectClients(f finding.Finding) bool {
	switch f.Kind {
	case finding.CertificateExpired, finding.ACLsUnconfirmed, finding.AccessRefused, finding.AccessDiffers, finding.AuthorizerMissing,
		finding.IssuedCertificateRefused, finding.OldRelease, finding.BrokerStuck, finding.ClockWrong, finding.Other:
		return f.Level != finding.Warning
	default:
		return false
	}
}

// DownNodes returns the ids of the nodes with a broker that are down. Nothing is known of their settings.
func (s *Cluster) DownNodes() (ids []int32) {
	for _, n := range s.Nodes {
		if !n.Alive && !n.Witness {
			ids = append(ids, n.ID)
		}
	}
	return ids
}
