package monitor

import (
	"fmt"
	"maps"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// This file builds the node's own replicastate.Table for each Raft group. The applier says which lanes are offline or lack batches,
// and due.go says which batches are due.

// How long a partition may stay in these states while its broker is up. After that it is
// stuck, and leadership goes to another node.
const (
	maxOpening    = 10 * time.Second // the broker refuses the topic, such as for a colliding name
	maxConnecting = 30 * time.Second // the broker responds to health checks, but other requests hang or fail
	// maxCreating replaces maxOpening as long as no request has failed. A slow broker takes a long time to create many partitions,
	// and a leadership transfer would not help the group's other partitions. The wait behind other topics does not count while their
	// queue moves.
	maxCreating = 2 * time.Minute
)

// addTable adds the table to a report, with the reasons for it.
func (m *Monitor) addTable(g *raftnode.Group, rep *announce.GroupReport, st *apply.GroupStatus, due uint64) {
	b := m.cfg.Broker()
	rep.Table = tableOf(st, due, b)
	if g.Log().Suspended().Get() {
		rep.Table = replicastate.Table{Others: replicastate.Suspended}
	}
	g.Read(func(s *fsm.Group) { rep.Table.Partitions = len(s.Partitions) })
	rep.Table.WrittenOff = m.writtenOff(g, st.Offline)

	rep.Reasons = announce.WorstReasons(st.Offline)
	rep.Stuck = firstStuck(st, b)
}

func tableOf(st *apply.GroupStatus, due uint64, b announce.BrokerReport) replicastate.Table {
	others, states := st.States(due)
	var foreign []fsm.TP
	for i := range st.Offline {
		p := &st.Offline[i]
		if isStuck(p, b) { // even without records: the broker would not get the first one
			states[p.TP()] = p.State.Stuck()
		}
		if p.IsForeign() {
			foreign = append(foreign, p.TP())
		}
	}

	// A broker that is down may return with anything. Only what is wrong with it stays known.
	if !b.Up && !b.Witness {
		others = replicastate.Unknown
		maps.DeleteFunc(states, func(_ fsm.TP, s replicastate.State) bool { return !s.IsFaulty() })
	}

	table := replicastate.TableOf(others, states)
	table.Foreign = replicastate.SetOf(foreign...)
	return table
}

func isStuck(p *apply.PartitionStatus, b announce.BrokerReport) bool {
	waited := min(time.Since(b.Since), time.Since(p.Since))
	switch {
	case !b.Up:
		return false
	case p.State == replicastate.Opening && p.Fails(b.Since):
		return waited > maxOpening
	case p.State == replicastate.Opening:
		return min(waited, time.Since(p.Advanced)) > maxCreating
	}
	return p.State == replicastate.Connecting && waited > maxConnecting
}

// firstStuck returns GroupReport.Stuck.
func firstStuck(st *apply.GroupStatus, b announce.BrokerReport) string {
	var first *apply.PartitionStatus
	for i := range st.Offline {
		p := &st.Offline[i]
		if isStuck(p, b) && p.Fails(b.Since) && (first == nil || p.TP().Compare(first.TP()) < 0) {
			first = p
		}
	}
	if first == nil {
		return ""
	}
	return fmt.Sprintf("%s/%d: %s", first.Topic, first.Partition, first.Reason)
}
