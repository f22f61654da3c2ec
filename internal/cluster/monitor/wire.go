package monitor

import "encoding/json"

// groupReportFields is a GroupReport without its methods.
type groupReportFields GroupReport

// wireGroupReport is a GroupReport between peers. The report on the Raft log is
// inside the object "pace".
type wireGroupReport struct {
	groupReportFields
	Shared struct {
		PaceReport
		GroupLogReport
	} `json:"pace,omitzero"`
}

// MarshalJSON implements json.Marshaler.
func (rep GroupReport) MarshalJSON() ([]byte, error) {
	w := wireGroupReport{groupReportFields: groupReportFields(rep)}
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
	return nil
}
