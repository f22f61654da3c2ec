package status

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/sys/progress"
)

// Cause is one thing that is wrong, with the next step. It usually explains several of Cluster.Problems.
//
// A status is one node's view, so a next step never deletes data. It leaves such steps to a runbook, which checks first.
type Cause struct {
	Level Level
	What  string
	Next  string
}

// maxOtherProblems bounds the problems that are repeated as causes.
const maxOtherProblems = 2

const (
	troubleshooting = "docs/operating/troubleshooting.md"
	waitForIt       = "wait with lockstep status --wait 24h"
)

func (s *Cluster) causes() []Cause {
	all := slices.Concat(s.MajorityCauses(), s.diskCauses(), s.keyConflicts())
	for i := range s.Nodes {
		all = append(all, s.nodeCauses(&s.Nodes[i])...)
	}
	all = append(all, s.lastReplicaCauses()...)

	others := s.otherProblems()
	if len(all) == 0 && len(others) == 0 && !s.Healthy {
		others = []string{s.FirstProblem(false)}
	}
	for _, problem := range others[:min(len(others), maxOtherProblems)] {
		all = append(all, causeFromText(problem, troubleshooting))
	}

	all = append(all, s.chores()...)

	order := []Level{LevelBad, LevelWarn}
	slices.SortStableFunc(all, func(a, b Cause) int { return slices.Index(order, a.Level) - slices.Index(order, b.Level) })
	return all
}

// causeFromText splits a message. Most have their advice after the first semicolon.
func causeFromText(problem, page string) Cause {
	what, advice, found := strings.Cut(problem, "; ")
	if before, condition, ok := strings.Cut(problem, ": if "); ok && len(before) < len(what) { // an "otherwise" must not stand alone
		what = before
		advice = "if " + condition
		found = true
	}

	if link, isCut := strings.CutSuffix(problem, ": check the network between them"); isCut {
		return Cause{LevelBad, link, "check the routes and firewalls of both machines: each must reach the other's Raft port; see " + page}
	}

	if !found {
		return Cause{LevelBad, what, "if it lasts, run lockstep doctor on each machine that is affected, and see " + page}
	}
	return Cause{LevelBad, what, advice + "; see " + page}
}

// symptom matches the problems whose cause is found in the other fields of the status. One that it misses is merely repeated.
var symptom = regexp.MustCompile(`^(` + strings.Join([]string{
	`node \d+ (is unreachable|is stopping|is excused|quarantines|does not follow|has not joined|has not caught up|has no complete replica)`,
	`the broker of node \d+ (is down|is slow|lags)`,
	`group \d+ has no leader`,
	`topic \S+ is incomplete on node`,
	`copies onto the broker`,
	`\d+ ` + unserved,
	producersRefused,
	keysDiffer,
	OneCopy,
}, "|") + `)`)

// otherProblems returns the problems that no cause explains.
func (s *Cluster) otherProblems() (others []string) {
	// Every node also complains of what it cannot do without a majority.
	if !s.Counted().AnyMajority {
		return nil
	}

	for _, p := range s.Problems {
		ofNode := s.nodesWhere(func(n *Node) bool { return p == "node "+itoa(n.ID)+": "+n.Problem })
		if ofNode == nil && !symptom.MatchString(p) {
			others = append(others, p)
		}
	}
	return others
}

// MajorityCauses says why a majority is missing, if one is.
func (s *Cluster) MajorityCauses() []Cause {
	missing := s.nodesWhere(func(n *Node) bool {
		return n.Membership != string(fsm.NodeAwaited) && (!n.Alive || n.isOutside())
	})
	if s.Counted().Tolerates >= 0 || missing == nil || s.AskedIsOutside() {
		return nil
	}

	// A recovery beside nodes that still run would make a second cluster.
	if running := s.nodesWhere(func(n *Node) bool { return n.absence().rejected() }); running != nil {
		return []Cause{{LevelBad,
			fmt.Sprintf("node %d has no majority, because its handshake with %s fails", s.NodeID, NodeList(running)),
			fmt.Sprintf("run lockstep status on the other machines: if they have a majority, the fault is on node %d", s.NodeID)}}
	}

	if s.Counted().AnyMajority {
		return []Cause{{LevelBad, "some Raft groups have no majority without " + NodeList(missing), "bring back what is missing, and keep its disks"}}
	}

	return []Cause{{LevelBad,
		fmt.Sprintf("the majority is lost: node %d misses %s", s.NodeID, NodeList(missing)),
		"run lockstep status on those machines, and start what is down; only if their disks are gone for good: docs/operating/lost-majority.md"}}
}

func (s *Cluster) diskCauses() []Cause {
	var full []int32
	var first *Node
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.diskIsFull() {
			full = append(full, n.ID)
			if first == nil {
				first = n
			}
		}
	}
	if first == nil {
		return nil
	}

	c := Cause{LevelWarn, "the disk of " + NodeList(full) + " is full", "add space"}
	if len(full) > 1 {
		c.What = "the disks of " + NodeList(full) + " are full"
	}
	if s.hasProblem(producersRefused) {
		c.Level = LevelBad
	}

	c.What += fmt.Sprintf(": node %d has %s free, and disk.reserve is %s%s", first.ID, first.DiskFree(), progress.Bytes(first.Disk.Reserve), largest(first.Disk))
	c.Next += "; remove no file of Kafka or Lockstep by hand: docs/operating/full-disk.md"
	return []Cause{c}
}

func (n *Node) diskIsFull() bool {
	if n.Disk == nil {
		return false
	}
	return n.Disk.Low || n.Disk.CopiesWait && (n.copies() || n.Restore != nil)
}

// lacksLastReplica reports whether a partition is known to have no complete replica on a running broker.
func (s *Cluster) lacksLastReplica() bool {
	return s.whyUncounted() == "" && len(s.Safety.Partitions) > 0 && len(s.Safety.Partitions[0].Complete) == 0
}

func (s *Cluster) lastReplicaCauses() []Cause {
	if !s.lacksLastReplica() {
		return nil
	}

	return []Cause{{LevelBad,
		"no running broker is known to have all of " + s.Safety.Partitions[0].Name(),
		"keep every disk, and start all nodes and brokers with their files; if it lasts: docs/operating/quarantine.md"}}
}

// chores are the causes that wait for an operator, although the cluster may be healthy.
func (s *Cluster) chores() (all []Cause) {
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Recovery != nil && n.Recovery.Saved > 0 {
			all = append(all, Cause{LevelWarn,
				fmt.Sprintf("node %d has saved %d records that the cluster lacks", n.ID, n.Recovery.Saved),
				"run lockstep saved on that machine; where they come from, and how to bring them back: docs/operating/saved-records.md"})
		}
		if n.Drained && n.Alive {
			all = append(all, Cause{LevelWarn,
				fmt.Sprintf("node %d was drained, so the others do its work", n.ID),
				fmt.Sprintf("if its maintenance is over: lockstep undrain %d", n.ID)})
		}
	}

	if brokers := s.nodesWhere(func(n *Node) bool { return !n.Witness }); len(brokers) == 1 && !s.AskedIsOutside() {
		all = append(all, Cause{LevelWarn, "the cluster has a single broker", "add nodes: docs/operating/add-node.md"})
	}
	return all
}
