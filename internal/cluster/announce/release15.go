package announce

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// Release 1.5.0 neither sends nor reads a table. This file translates in both directions, so that a cluster can be upgraded node by
// node. Nothing else knows of the old fields.

// tableLevel is the feature level from which every member reads tables.
const tableLevel = 15

// fieldsOfRelease15 say, together with GroupReport.Reasons, what a broker has.
type fieldsOfRelease15 struct {
	Unserved    []fsm.TP         `json:"not_ready,omitempty"`
	Creating    replicastate.Set `json:"creating,omitempty"`
	Quarantined []string         `json:"quarantined,omitempty"`
	Damaged     int              `json:"unsound,omitempty"`
	WrittenOff  int              `json:"settled_partitions,omitempty"`
	Missing     *missingReplicas `json:"missing,omitempty"`
	Suspended   bool             `json:"suspended,omitempty"`
}

// missingReplicas are all replicas that are not known to be complete.
type missingReplicas struct {
	All        bool             `json:"all,omitempty"`
	Partitions replicastate.Set `json:"partitions,omitempty"`
}

// AddressTo lets every member of a cluster at a feature level read the announcement.
func (a *Announcement) AddressTo(featureLevel int) {
	for i := range a.Groups {
		a.Groups[i].forRelease15 = featureLevel < tableLevel
	}
}

func (rep *GroupReport) asRelease15() fieldsOfRelease15 {
	t := &rep.Table
	missing := &missingReplicas{All: !t.Others.IsComplete()}
	if !missing.All {
		missing.Partitions = t.Select(func(s replicastate.State) bool { return !s.IsComplete() })
	}
	return fieldsOfRelease15{Unserved: slices.SortedFunc(t.Unserved.All(), fsm.TP.Compare), Creating: t.Creating, Quarantined: rep.Quarantines(),
		Damaged: t.Damaged(), WrittenOff: t.WrittenOff.Len(), Missing: missing, Suspended: t.Others == replicastate.Suspended}
}

// table never grants more than the old fields prove.
func (old *fieldsOfRelease15) table(rep *GroupReport) replicastate.Table {
	switch {
	case old.Suspended:
		return replicastate.Table{Others: replicastate.Suspended, Partitions: old.Damaged}
	case old.Missing == nil, rep.Role == RoleAway, rep.Role == RoleNone:
		return replicastate.Table{}
	}

	states, foreign, unexplained := old.named(rep.Reasons)
	others := replicastate.Ready
	unnamed := unnamedState(rep.Reasons, unexplained)
	if old.Missing.All {
		others = unnamed
	}
	for tp := range old.Missing.Partitions.All() {
		if _, isNamed := states[tp]; !isNamed {
			states[tp] = unnamed
		}
	}

	t := replicastate.TableOf(others, states)
	if others.IsDamaged() { // at least this many exist, so that Table.Damaged is not too low
		t.Partitions = old.Damaged + t.Count(func(s replicastate.State) bool { return !s.IsDamaged() })
	}
	t.Foreign = replicastate.SetOf(foreign...)
	t.Unserved = replicastate.SetOf(old.Unserved...)
	t.Creating = old.Creating
	if old.WrittenOff >= max(old.Damaged, t.Damaged()) { // otherwise it is not known which
		t.WrittenOff = t.Select(replicastate.State.IsDamaged)
	}
	return t
}

// unnamedState returns the state of the missing replicas that have no reason. If some of them must be damaged, all count as such.
func unnamedState(reasons []apply.PartitionStatus, damaged int) replicastate.State {
	switch {
	case len(reasons) < MaxReasons:
		return replicastate.Behind
	case damaged <= 0:
		return replicastate.Unknown
	}

	worst := replicastate.StuckConnecting
	for i := range reasons {
		if reasons[i].State.IsDamaged() && !worst.IsQuarantined() {
			worst = reasons[i].State
		}
	}
	return worst
}

// named returns the states of the replicas that have a reason, those that another program has written to, and the number of damaged
// replicas that are not among them.
func (old *fieldsOfRelease15) named(reasons []apply.PartitionStatus) (states map[fsm.TP]replicastate.State, foreign []fsm.TP, unexplained int) {
	states = make(map[fsm.TP]replicastate.State)
	stuck := old.Damaged // only their number is known
	for i := range reasons {
		p := &reasons[i]
		isMissing := old.Missing.All || old.Missing.Partitions.Has(p.TP())
		state := p.State
		switch {
		case state.IsDamaged():
			stuck--
		case state != replicastate.Opening && state != replicastate.Connecting:
		case !isMissing:
			state = replicastate.New
		case stuck > 0:
			state = state.Stuck()
			stuck--
		}

		states[p.TP()] = state
		if p.IsForeign() {
			foreign = append(foreign, p.TP())
		}
	}
	return states, foreign, stuck
}

// keysMissingInRelease15 reads the capped list of conflicts, which begins with those in which the sender lacks a record.
func (a *Announcement) keysMissingInRelease15(node int32) (partitions replicastate.Set, maybeAll bool) {
	if a.Recovery == nil || len(a.Recovery.Scrub.KeyConflicts) == 0 {
		return nil, false
	}
	listed := a.Recovery.Scrub.KeyConflicts
	isCapped := len(listed) < a.Recovery.Scrub.KeyConflictCount
	return MissingKeysOf(a.Node, listed)[node], isCapped && node == a.Node && listed[len(listed)-1].MissingLocally
}
