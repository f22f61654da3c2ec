package status

import (
	"cmp"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
)

// Member is a node's report on one member, for lockstep members list.
type Member struct {
	ID          int32  `json:"id"`
	State       string `json:"state"` // member, awaited, joining, leaving or gone
	Raft        string `json:"raft"`
	Incarnation string `json:"incarnation,omitempty"`
	Alive       bool   `json:"alive"`
	Witness     bool   `json:"witness,omitempty"`
	Excused     bool   `json:"excused,omitempty"`
	Drained     bool   `json:"drained,omitempty"`
	// Exchange is empty unless the node is drained.
	Exchange announce.ExchangeState `json:"exchange,omitempty"`
	// Leads, Votes and Learns are the groups in which the node is the leader, a voter or a
	// learner.
	Leads  []uint32 `json:"leads,omitempty"`
	Votes  []uint32 `json:"votes,omitempty"`
	Learns []uint32 `json:"learns,omitempty"`
	// Lag is how many entries the node's broker is behind, summed over all Raft groups. Incomplete counts the partitions of
	// which it has no complete replica.
	Lag        uint64 `json:"lag"`
	Incomplete int    `json:"unsound"`
	Problem    string `json:"problem,omitempty"`
	// Copied is set for a joining node that has copied everything, and waits only for another one.
	Copied bool `json:"copied,omitempty"`
	// Absence is nil for a node that is alive, awaited or gone.
	Absence    *Absence `json:"absence,omitempty"`
	BrokerDown bool     `json:"broker_down,omitempty"`
}

// ShouldRun reports whether the node has joined, and has not been removed.
func (m *Member) ShouldRun() bool {
	return m.State != string(fsm.NodeGone) && m.State != string(fsm.NodeAwaited)
}

// Members reports on every node in the catalog or the configuration. Any goroutine.
func (r *Reporter) Members() []Member {
	_, nodes := r.node.CatalogNodes()
	announced := r.monitor.Announcements()
	for id, n := range nodes {
		if a := announced[id]; a != nil && a.Incarnation != n.Incarnation {
			delete(announced, id) // from a replaced node: the id of its data_dir differs
		}
	}
	rejectedPeers := r.rejectedPeers(announced)
	var out []Member
	for _, id := range r.node.KnownNodes(nodes) {
		m := Member{ID: id, State: "member", Raft: r.node.Address(id), Witness: r.node.IsWitness(id), Problem: rejectedPeers[id].Text}
		if n := nodes[id]; n != nil {
			m.Raft = n.Raft
			m.Incarnation = n.Incarnation
			m.Witness = n.Witness
			m.Excused = n.Excused
			m.Drained = n.Drained
			if n.State != fsm.NodeMember {
				m.State = string(n.State)
			}
		}
		if m.Drained {
			m.Exchange = announce.ExchangeOf(id, r.monitor.LastAnnouncements())
		}
		if a := announced[id]; a != nil {
			m.Alive = true
			m.BrokerDown = !a.Broker.Up && !a.IsWitness()
			m.Problem = cmp.Or(m.Problem, a.Problem)
		}
		if m.State == string(fsm.NodeJoining) {
			wait := r.joinWaitOf(id, announced)
			m.Problem = cmp.Or(m.Problem, wait.problem())
			m.Copied = wait.onlyForPartner()
		}
		if m.State == string(fsm.NodeGone) {
			m.Problem = ""
		}
		if m.ShouldRun() {
			m.Absence = r.absence(id, announced)
		}
		out = append(out, m)
	}
	for _, g := range r.node.Groups() {
		addGroup(out, g.ID, announced)
	}
	return out
}

// addGroup adds what the leader of a group reports on its members.
func addGroup(out []Member, group uint32, announced map[int32]*announce.Announcement) {
	var lead *announce.GroupReport
	for _, a := range announced {
		if rep := &a.Groups[group]; rep.Leading && (lead == nil || rep.Term > lead.Term) {
			lead = rep
		}
	}
	if lead == nil {
		return
	}
	for i := range out {
		m := &out[i]
		voter, in := lead.Servers[m.ID]
		switch {
		case voter:
			m.Votes = append(m.Votes, group)
		case in:
			m.Learns = append(m.Learns, group)
		}
		a := announced[m.ID]
		if !in || a == nil {
			continue
		}
		rep := &a.Groups[group]
		if rep.Leading {
			m.Leads = append(m.Leads, group)
		}
		if rep.BrokerIndex < lead.AppliedIndex {
			m.Lag += lead.AppliedIndex - rep.BrokerIndex
		}
		m.Incomplete += rep.Table.Damaged()
	}
}
