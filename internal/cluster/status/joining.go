package status

import (
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

// joinWait is what a joining node waits for before it is promoted to a voter.
type joinWait struct {
	// partners are the other new nodes of a Raft group that has a single voter. The node is promoted together with one of them,
	// because a group with two voters would stop when either fails.
	partners []int32
	copied   bool  // the node follows its groups, and its broker has caught up
	witness  int32 // the node's id if it is the witness, else 0
}

// joinWaitOf reads what a joining node waits for from the reports of the groups' leaders.
func (r *Reporter) joinWaitOf(id int32, announced map[int32]*announce.Announcement) (w joinWait) {
	a := announced[id]
	w.copied = announce.HasBroker(a) || a.IsWitness() && announce.CanVote(a)
	if a.IsWitness() {
		w.witness = id
	}

	for _, g := range r.node.Groups() {
		var expected []int32
		r.node.Catalog().Read(func(s *fsm.Group) { expected = s.Catalog.ExpectedVoters(g.ID) })
		if !slices.Contains(expected, id) {
			continue
		}

		replica := a.Replica(g.ID)
		w.copied = w.copied && replica.Follows() && replica.Has(announce.DueIndex(g.ID, announced))
		if leader, report := announce.AnnouncedLeader(g.ID, announced); report != nil && leader != id && countVoters(report) == 1 {
			w.partners = slices.DeleteFunc(expected, func(other int32) bool { return other == id || other == leader })
		}
	}
	return w
}

func countVoters(report *announce.GroupReport) (voters int) {
	for _, votes := range report.Servers {
		if votes {
			voters++
		}
	}
	return voters
}

// onlyForPartner reports whether the node would vote by now if no third node were expected.
func (w joinWait) onlyForPartner() bool { return w.copied && len(w.partners) > 0 }

// partner returns words such as "node 3" or "one of nodes 3 and 4".
func (w joinWait) partner() string {
	if len(w.partners) > 1 {
		return "one of " + NodeList(w.partners)
	}
	return NodeList(w.partners)
}

func (w joinWait) reason() string {
	return fmt.Sprintf("has copied everything, and waits for %s, so that both get their votes together", w.partner())
}

// fallbackAdvice returns what the operator can do if no partner joins. A witness should be removed, because with a single broker it
// would add a point of failure but no replica.
func (w joinWait) fallbackAdvice() string {
	const forTwo = "for a cluster of two, which stops when either node is down, run lockstep members remove "
	switch {
	case w.witness != 0:
		return "if no second broker will come, remove the witness first: lockstep members remove " + itoa(w.witness)
	case len(w.partners) > 1:
		return forTwo + "for each of them"
	}
	return forTwo + itoa(w.partners[0])
}

// problem returns the node's problem for the list of members. It is empty unless the node only waits for a partner.
func (w joinWait) problem() string {
	if !w.onlyForPartner() {
		return ""
	}
	return "it " + w.reason() + "; " + w.fallbackAdvice()
}

func (w joinWait) cause(id int32) finding.Finding {
	switch {
	case w.onlyForPartner():
		return finding.New(finding.NodeJoining, "node %d %s", id, w.reason()).
			WithNext("start %s, or wait for its copy; %s", w.partner(), w.fallbackAdvice()).
			WithPage("docs/operating/add-node.md#from-one-node-to-three")
	case w.witness != 0 && len(w.partners) == 0:
		return finding.New(finding.NodeJoining, "the witness, node %d, is joining, and votes when it has the Raft logs", id)
	case len(w.partners) > 0:
		return finding.New(finding.NodeJoining, "node %d is joining, and votes together with %s when both have everything", id, w.partner())
	}
	return finding.New(finding.NodeJoining, "node %d is joining, and votes when its broker has everything", id)
}
