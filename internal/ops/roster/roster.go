// Package roster implements lockstep members set, which reconciles a cluster's members with a desired list. It is stateless: each
// round reads the members and sends the requests that are due, so it is safe to rerun.
package roster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/advice"
)

// Node is an entry of the list.
type Node struct {
	ID      int32
	Address string // of its internode port
	Witness bool
}

// Goal is the desired membership.
type Goal struct {
	Nodes []Node
	// ClusterID, if set, must match the cluster's id.
	ClusterID string
	// Add and Remove say which requests may be sent.
	Add, Remove bool
	// NoWait requests all additions at once, and does not wait for the new nodes.
	NoWait bool
	// NoNew refuses a list with a node that is not in the cluster, before any request.
	NoNew bool
	// KeepMembers refuses a list that lacks a node which has come and is not leaving, before any request.
	KeepMembers bool
}

// Step is what to do next. The zero Step means that the goal is reached.
type Step struct {
	Action string // admin.MemberAdd or admin.MemberRemove; "" to wait
	Node   Node
	Wait   string // for what
}

func (s Step) String() string {
	switch {
	case s.Action == admin.MemberAdd && s.Node.Witness:
		return fmt.Sprintf("add node %d at %s as the witness", s.Node.ID, s.Node.Address)
	case s.Action == admin.MemberAdd:
		return fmt.Sprintf("add node %d at %s", s.Node.ID, s.Node.Address)
	case s.Action == admin.MemberRemove:
		return fmt.Sprintf("remove node %d", s.Node.ID)
	}
	return s.Wait
}

const (
	stateMember  = "member"
	stateAwaited = string(fsm.NodeAwaited)
	stateLeaving = string(fsm.NodeLeaving)
	stateGone    = string(fsm.NodeGone)
)

// Next returns the next step towards the goal, or an error if the goal is unreachable.
//
// It adds nodes before it removes others, so the number of replicas never drops below both the old and the new one. Only nodes
// that block an addition are removed first.
func (g Goal) Next(members []status.Member) (Step, error) {
	members = slices.DeleteFunc(slices.Clone(members), func(m status.Member) bool { return m.State == stateGone })
	if err := g.check(members); err != nil {
		return Step{}, err
	}
	extra := g.Unlisted(members)
	if !g.Remove {
		extra = nil
	}
	newWitness := g.Add && slices.ContainsFunc(g.Nodes, func(n Node) bool { return n.Witness })
	step := g.addition(members)
	for _, m := range extra {
		// If one of two new nodes were removed before its successor is added, the other one would get its vote alone.
		successorFirst := step.Action != "" && joinAtOnce(members) > 1 && m.Raft != step.Node.Address
		if m.State != stateMember && !successorFirst || m.Witness && newWitness {
			return removal(m), nil
		}
	}
	if step != (Step{}) {
		return step, nil
	}
	if len(extra) == 0 {
		return Step{}, nil
	}
	if i := slices.IndexFunc(extra, func(m status.Member) bool { return m.Witness }); i >= 0 {
		return removal(extra[i]), nil
	}
	return removal(extra[len(extra)-1]), nil
}

// Unlisted returns the nodes of the cluster that the list lacks.
func (g Goal) Unlisted(members []status.Member) []status.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m status.Member) bool {
		return m.State == stateGone || slices.ContainsFunc(g.Nodes, func(n Node) bool { return n.ID == m.ID })
	})
}

func find(members []status.Member, id int32) *status.Member {
	if i := slices.IndexFunc(members, func(m status.Member) bool { return m.ID == id }); i >= 0 {
		return &members[i]
	}
	return nil
}

func (g Goal) check(members []status.Member) error {
	stays := false
	for _, n := range g.Nodes {
		m := find(members, n.ID)
		absent := m == nil || m.State == stateAwaited
		if g.NoNew && (absent || m.State == stateLeaving) {
			return fmt.Errorf("node %d is not in the cluster, or is leaving it: add it without --no-new; if this is a helm rollback, see \"Rolling back\" in docs/start/kubernetes.md", n.ID)
		}
		if absent {
			continue
		}
		stays = stays || m.Raft == n.Address // every cluster has a node 1
		switch {
		case m.Incarnation == "" || m.Witness == n.Witness:
		case m.Witness:
			return fmt.Errorf("node %d is the witness: pass --witness %[1]d; to make it a full node, add one with another id and remove this one", n.ID)
		default:
			return fmt.Errorf("node %d has a broker, and the list makes it the witness: give the witness another id", n.ID)
		}
	}
	if !stays {
		return errors.New("no node of the list is in this cluster with its id and address: check the list and --admin; to exchange all nodes, keep one of them in a first run")
	}
	return g.checkKept(members)
}

func (g Goal) checkKept(members []status.Member) error {
	if !g.KeepMembers {
		return nil
	}

	for _, m := range g.Unlisted(members) {
		if m.State != stateAwaited && m.State != stateLeaving {
			return fmt.Errorf("node %d is in the cluster and not in the list, so nothing is changed: list it, or remove it on purpose with lockstep members remove %[1]d; "+
				"if the chart is migrating a broker, keep replicas as the cluster has them", m.ID)
		}
	}
	return nil
}

func removal(m status.Member) Step {
	if m.State == stateLeaving {
		return Step{Wait: fmt.Sprintf("node %d is leaving", m.ID)}
	}
	return Step{Action: admin.MemberRemove, Node: Node{ID: m.ID, Address: m.Raft, Witness: m.Witness}}
}

// joinAtOnce returns how many nodes the cluster lets join at the same time; see fsm.Catalog.JoinsAfter.
func joinAtOnce(members []status.Member) int {
	full := slices.DeleteFunc(slices.Clone(members), func(m status.Member) bool { return m.State != stateMember })
	if len(full) == 1 {
		return 2
	}
	return 1
}

// addition returns the step for the first listed nodes that are not members yet, as many as may join at once. The witness comes
// last: next to a single broker it would add a vote but no second copy.
func (g Goal) addition(members []status.Member) Step {
	if !g.Add {
		return Step{}
	}

	nodes := slices.Clone(g.Nodes)
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(rank(a), rank(b)) })
	var waits []string
	for _, n := range nodes {
		if len(waits) == joinAtOnce(members) {
			break
		}

		m := find(members, n.ID)
		if m == nil || m.State == stateAwaited && (m.Raft != n.Address || m.Witness != n.Witness) {
			return Step{Action: admin.MemberAdd, Node: n}
		}
		switch why := unfinished(n, m); {
		case m.State == stateLeaving:
			return Step{Wait: why}
		case why != "" && !g.NoWait:
			waits = append(waits, why)
		}
	}
	return Step{Wait: strings.Join(waits, "; ")}
}

func rank(n Node) int64 {
	if n.Witness {
		return 1 << 32
	}
	return int64(n.ID)
}

// unfinished returns why a node is not yet the member that the list names.
func unfinished(n Node, m *status.Member) (why string) {
	switch {
	case m.State == stateLeaving:
		// Do not cancel the removal automatically: it may be part of a replacement.
		why = fmt.Sprintf("node %d is leaving; lockstep members add %[1]d cancels that", n.ID)
	case m.State == stateAwaited || m.Incarnation == "":
		why = fmt.Sprintf("node %d has not joined yet: start it at %s; %s", n.ID, n.Address, advice.Firewall)
	case m.State != stateMember:
		why = fmt.Sprintf("node %d is %s", n.ID, m.State)
	case m.Raft != n.Address:
		why = fmt.Sprintf("node %d is at %s: start it with the address %s, or correct the list", n.ID, m.Raft, n.Address)
	}

	switch {
	case why == "":
	case m.Problem != "":
		why += " (" + m.Problem + ")"
	case m.Absence != nil:
		why += " (" + m.Absence.String() + ")"
	}
	return why
}

// Steps returns the requests that reach the goal if each of them succeeds.
func (g Goal) Steps(members []status.Member) ([]Step, error) {
	members = slices.DeleteFunc(slices.Clone(members), func(m status.Member) bool {
		return m.State == stateLeaving || m.State == stateGone
	})
	g.NoWait = true
	var steps []Step
	for {
		step, err := g.Next(members)
		if err != nil || step.Action == "" {
			return steps, err
		}
		steps = append(steps, step)
		members = step.applyTo(members)
	}
}

// applyTo returns the members as they are when the step's request has been accepted, and a removal has ended.
func (s Step) applyTo(members []status.Member) []status.Member {
	n := s.Node
	members = slices.DeleteFunc(slices.Clone(members), func(m status.Member) bool { return m.ID == n.ID })
	if s.Action == admin.MemberAdd {
		members = append(members, status.Member{ID: n.ID, State: stateAwaited, Raft: n.Address, Witness: n.Witness})
	}
	return members
}
