package announce

import (
	"encoding/json/jsontext"
	"encoding/json/v2"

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

// MarshalJSONTo implements json.MarshalerTo. Unlike MarshalJSON, it makes no copy of a large table that is then parsed again.
func (rep GroupReport) MarshalJSONTo(enc *jsontext.Encoder) error {
	w := wireGroupReport{groupReportFields: groupReportFields(rep), Table: &rep.Table}
	if rep.forRelease15 {
		w.fieldsOfRelease15 = rep.asRelease15()
	}
	w.Shared.PaceReport = rep.Pace
	w.Shared.GroupLogReport = rep.Log
	return json.MarshalEncode(enc, w)
}

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (rep *GroupReport) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	var w wireGroupReport
	if err := json.UnmarshalDecode(dec, &w); err != nil {
		return err
	}
	*rep = GroupReport(w.groupReportFields)
	rep.Pace = w.Shared.PaceReport
	rep.Log = w.Shared.GroupLogReport
	rep.forRelease15 = w.Missing != nil // it may be relayed to such a node
	if w.Table != nil {
		rep.Table = *w.Table
	} else {
		rep.Table = w.fieldsOfRelease15.table(rep)
	}
	return nil
}
