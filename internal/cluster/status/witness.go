package status

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// BrokerWitness is the Broker.State of a witness, which is a voter without a broker.
const BrokerWitness = "witness"

// LogWait describes the Raft log that will fill first while it retains entries for a lagging broker.
type LogWait struct {
	Node  int32  `json:"node"`  // the node whose broker is behind
	Group uint32 `json:"group"` // the Raft group whose log fills first
	// Percent is how full the group's share of raft.log_limit_bytes is.
	Percent float64 `json:"percent"`
	// Seconds is the time until producers must wait, at the current rate. It is 0 if they already wait, and -1 without writes.
	Seconds float64 `json:"seconds_left"`
}

// addRole marks a node as the witness, or as excused. This works for a node that is
// down or has not joined yet. reg may be nil.
func (r *Reporter) addRole(n *Node, reg *fsm.CatalogNode) {
	n.Excused = reg != nil && reg.Excused
	n.Witness = r.node.IsWitness(n.ID) || reg != nil && reg.Witness
	if n.Witness {
		n.Broker = Broker{State: BrokerWitness}
	}
}

// witnessLeads explains why clients see no leader, if the reason is that the witness leads the group.
func (g *Group) witnessLeads() string {
	if slices.ContainsFunc(g.Members, func(m Replica) bool { return m.Witness && m.Role == "leader" }) {
		return " that serves clients: the witness leads it until a node with a broker has the whole log"
	}
	return ""
}

// addLogWait replaces addFullLog in a cluster with a witness. In such a cluster all Raft logs wait for the slowest broker, so one
// finding covers them.
func (s *Cluster) addLogWait(announced map[int32]*announce.Announcement) {
	w := tightestWait(announced)
	if w == nil {
		return
	}
	s.LogWait = w

	const page = "docs/start/witness.md#at-the-limit"
	next := "bring that broker up to date"
	if cause := copyCause(announced[w.Node], w.Group); cause != "" {
		next = cause + ": wait for the copy"
	}

	if w.Seconds == 0 {
		s.add(finding.New(finding.ProducersSlowed, "node %d slows producers: the log of Raft group %d has reached raft.log_limit_bytes, and keeps what is not yet durable on that node's broker",
			w.Node, w.Group).At(w.Node).WithNext("%s", next).WithPage(page))
		return
	}

	left := "nothing is written now"
	if w.Seconds > 0 {
		left = "producers will wait in about " + progress.Estimate(w.Seconds)
	}
	s.add(finding.New(finding.LogGrowing, "the Raft logs keep what the broker of node %d is missing: Raft group %d is at %.0f%% of its limit, and %s",
		w.Node, w.Group, w.Percent, left).At(w.Node).WithNext("%s", next).WithPage(page))
}

// tightestWait returns the log that will fill first; nil if none is full, and all brokers keep up.
func tightestWait(announced map[int32]*announce.Announcement) *LogWait {
	var all []LogWait
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		for g := range announced[id].Groups {
			rep := &announced[id].Groups[g]
			f := rep.Log.Floor
			if f == nil || f.WaitsFor == 0 {
				continue
			}
			w := LogWait{Node: f.WaitsFor, Group: rep.Group, Percent: 100 * float64(f.RetainedBytes) / float64(max(f.LimitBytes, 1)), Seconds: -1}
			switch a := announced[f.WaitsFor]; {
			case f.Full:
				w.Seconds = 0
			case announce.HasBroker(a) && (keepsUp(&a.Groups[g], rep) || spools(&a.Groups[g]) && w.Percent < 50):
				continue
			case f.SecondsLeft >= 0:
				w.Seconds = max(f.SecondsLeft, 1)
			}
			all = append(all, w)
		}
	}
	if len(all) == 0 {
		return nil
	}
	left := func(w LogWait) float64 {
		if w.Seconds < 0 {
			return math.Inf(1)
		}
		return w.Seconds
	}
	return new(slices.MinFunc(all, func(a, b LogWait) int {
		return cmp.Or(cmp.Compare(left(a), left(b)), cmp.Compare(b.Percent, a.Percent))
	}))
}

// spools reports whether a node spools the new records of the partitions that it copies. Its checkpoint then advances during the
// copies, so they do not fill the Raft log.
func spools(rep *announce.GroupReport) bool {
	return rep.Copies() && rep.Log.Spool != nil && rep.Log.Spool.Error == ""
}

// keepsUp reports whether a node keeps up with another. It compares the lag in time, not in entries, because the two announcements
// were sent at different times. The commit index counts too: the other node may have started from a snapshot at a barrier entry,
// which does not advance the applied index.
func keepsUp(rep, other *announce.GroupReport) bool {
	return rep.LagSeconds < announce.SlowAfter.Seconds() && max(rep.AppliedIndex, rep.CommitIndex) >= other.Pace.AppliedBefore
}
