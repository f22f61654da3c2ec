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

	others := replicastate.Ready
	unnamed := old.unnamedState(rep.Reasons)
	if old.Missing.All {
		others = unnamed
	}
	states := make(map[fsm.TP]replicastate.State)
	for tp := range old.Missing.Partitions.All() {
		states[tp] = unnamed
	}
	foreign := old.addNamed(states, rep.Reasons)

	t := replicastate.TableOf(others, states)
	if others.IsDamaged() { // at least this many exist, so that Table.Damaged is not too low
		t.Partitions = old.Damaged + t.Count(func(s replicastate.State) bool { return !s.IsDamaged() })
	}
	t.Foreign = replicastate.SetOf(foreign...)
	t.Unserved = replicastate.SetOf(old.Unserved...)
	t.Creating = old.Creating
	if old.WrittenOff >= old.Damaged { // otherwise it is not known which
		t.WrittenOff = t.Select(replicastate.State.IsDamaged)
	}
	return t
}

// unnamedState returns the state of the missing replicas that have no reason. If some of them must be damaged, all count as such.
func (old *fieldsOfRelease15) unnamedState(reasons []apply.PartitionStatus) replicastate.State {
	if len(reasons) < MaxReasons {
		return replicastate.Behind
	}

	named := 0
	worst := replicastate.StuckConnecting
	for i := range reasons {
		state := reasons[i].State
		if !state.IsDamaged() {
			continue
		}
		named++
		if !worst.IsQuarantined() {
			worst = state
		}
	}
	if old.Damaged <= named {
		return replicastate.Unknown
	}
	return worst
}

// addNamed adds the states of the replicas that have a reason, and returns those that another program has written to.
func (old *fieldsOfRelease15) addNamed(states map[fsm.TP]replicastate.State, reasons []apply.PartitionStatus) (foreign []fsm.TP) {
	stuck := old.Damaged // only their number is known
	for i := range reasons {
		p := &reasons[i]
		_, isMissing := states[p.TP()]
		isMissing = isMissing || old.Missing.All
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
	return foreign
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
