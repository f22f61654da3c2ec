package announce

import (
	"encoding/json"

	"lockstep/internal/replica/replicastate"
)

// groupReportFields is a GroupReport without its methods.
type groupReportFields GroupReport

// wireGroupReport is a GroupReport between peers. The report on the Raft log is
// inside the object "pace".
type wireGroupReport struct {
	groupReportFields
	fieldsOfRelease15
	Table  *replicastate.Table `json:"table"` // nil from a node of release 1.5.0
	Shared struct {
		PaceReport
		GroupLogReport
	} `json:"pace,omitzero"`
}

// MarshalJSON implements json.Marshaler.
func (rep GroupReport) MarshalJSON() ([]byte, error) {
	w := wireGroupReport{groupReportFields: groupReportFields(rep), Table: &rep.Table}
	if rep.forRelease15 {
		w.fieldsOfRelease15 = rep.asRelease15()
	}
	w.Shared.PaceReport, w.Shared.GroupLogReport = rep.Pace, rep.Log
	return json.Marshal(w)
}

// UnmarshalJSON implements json.Unmarshaler.
func (rep *GroupReport) UnmarshalJSON(raw []byte) error {
	var w wireGroupReport
	if err := json.Unmarshal(raw, &w); err != nil {
		return err
	}
	*rep = GroupReport(w.groupReportFields)
	rep.Pace, rep.Log = w.Shared.PaceReport, w.Shared.GroupLogReport
	rep.forRelease15 = w.Missing != nil // it may be relayed to such a node
	if w.Table != nil {
		rep.Table = *w.Table
	} else {
		rep.Table = w.fieldsOfRelease15.table(rep)
	}
	return nil
}
