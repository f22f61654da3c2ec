package status

import (
	"slices"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/progress"
	"lockstep/transport"
)

// trustPeerReportAfter is how long a node must be unreachable before this node trusts a peer's report that the node is still up. The
// delay is needed because nodes notice a failure at slightly different times.
const trustPeerReportAfter = 4 * time.Second

// Absence is what the asked node knows of a node that it does not hear.
type Absence struct {
	Seconds float64 `json:"seconds"` // how long the node has been unreachable
	// AtLeast is true if the time is a lower bound, because the asked node has not heard from the node since its own start.
	AtLeast bool `json:"at_least,omitempty"`
	// Fault is a keyword for how the last attempt to connect failed. It is absent while a connection is open.
	Fault transport.DialFault `json:"fault,omitempty"`
	// Reason is a message that says how the last attempt to connect failed.
	Reason  string `json:"reason,omitempty"`
	HeardBy int32  `json:"heard_by,omitempty"` // another node that still hears from the node
	// DiskWasLow is true if the node's last report showed a disk at disk.reserve.
	DiskWasLow bool `json:"disk_was_low,omitempty"`
	// StrayRecords is the number of records that only this node had at its last report, in data_dir or on its broker.
	StrayRecords int64 `json:"stray_records,omitempty"`
}

// absence describes an unreachable node. It returns nil if the node has an unexpired announcement.
func (r *Reporter) absence(id int32, announced map[int32]*announce.Announcement) *Absence {
	if announced[id] != nil {
		return nil
	}

	failure := r.node.DialFailure(id)
	a := &Absence{Fault: failure.Fault, Reason: failure.Reason}

	since := r.monitor.Heard(id)
	if since.IsZero() {
		since = failure.Since
		a.AtLeast = true
	}
	if !since.IsZero() {
		a.Seconds = time.Since(since).Round(time.Millisecond).Seconds()
	}

	last := r.monitor.LastAnnouncements()[id]
	if last != nil && last.Disk != nil {
		a.DiskWasLow = last.Disk.Low
	}
	if last != nil && last.Recovery != nil {
		a.StrayRecords = last.Recovery.Saved + last.Recovery.Unsaved
	}

	for other, report := range announced {
		if other != r.self && a.Seconds > trustPeerReportAfter.Seconds() && slices.Contains(report.Hears, id) {
			a.HeardBy = max(a.HeardBy, other)
		}
	}
	return a
}

// String returns words such as "down for 58 s". a may be nil.
func (a *Absence) String() string {
	if a == nil {
		return "down"
	}

	state := "down"
	if a.Fault.Rejected() || a.HeardBy != 0 {
		state = "cut off"
	}

	switch {
	case a.Seconds <= 0:
		return state
	case a.AtLeast:
		return state + " for at least " + progress.Seconds(a.Seconds)
	}
	return state + " for " + progress.Seconds(a.Seconds)
}
