package monitor

import (
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/sys/progress"
)

// RecoveryReport is a node's report on its Raft logs, on copies from peers and on damage that
// it found. Counters begin with the process.
type RecoveryReport struct {
	Log  LogReport   `json:"log"`
	Copy *CopyReport `json:"copy,omitempty"` // nil if nothing is copied

	Copied int64 `json:"copied_bytes"` // received from peers
	// Throttle is nil on a witness, and on builds without a copy throttle.
	Throttle *throttle.Report `json:"throttle,omitempty"`

	Scrub       repair.ScrubStatus      `json:"scrub"`
	Paths       map[apply.Path]uint64   `json:"paths,omitempty"`       // counts by recovery method
	Quarantines map[repair.Cause]uint64 `json:"quarantines,omitempty"` // by cause
	Flushes     uint64                  `json:"flushes"`               // of the broker's log directories
	FlushErrors uint64                  `json:"flush_errors"`
	Unflushed   bool                    `json:"unflushed,omitempty"` // the newest flush failed

	// Records that no other machine has: those that a rebuild has saved in data_dir, and those that are still on the broker.
	Saved   int64 `json:"saved_records,omitempty"`
	Unsaved int64 `json:"unsaved_records,omitempty"`
}

// LogReport is the size of all Raft logs of a node together, in bytes.
type LogReport struct {
	Bytes    int64 `json:"bytes"` // readable
	Retained int64 `json:"held"`  // the part of Bytes that the broker has not flushed yet
	Limit    int64 `json:"limit"` // the limit for Retained
	Disk     int64 `json:"disk"`  // used on disk
	// Throttled are the groups whose logs are over their part of the limit.
	Throttled []uint32 `json:"throttled,omitempty"`
}

// CopyReport is the progress of the copies from peers' brokers.
type CopyReport struct {
	Partitions     int     `json:"partitions"` // still to be copied
	Percent        float64 `json:"percent"`
	BytesPerSecond float64 `json:"bytes_per_second"`
	Seconds        float64 `json:"seconds_left"`        // at that rate; -1 if not known
	Throttled      bool    `json:"throttled,omitempty"` // the copies are slowed in favor of client traffic
	// UnderWay lists the partitions that are being copied, at most maxUnderWay.
	UnderWay []repair.PartitionCopy `json:"under_way,omitempty"`
}

// TimeLeft returns Seconds in words.
func (c *CopyReport) TimeLeft() string {
	left := progress.TimeLeft(c.Seconds)
	if c.Throttled {
		left += ", slowed for the clients"
	}
	return left
}

// maxUnderWay bounds the copies that an announcement lists.
const maxUnderWay = 8

// Report makes a RecoveryReport from the applier's state and the other reports.
func Report(a *apply.Applier, log LogReport, t throttle.Report) RecoveryReport {
	m := a.Metrics()
	r := RecoveryReport{Log: log, Throttle: &t, Scrub: a.Scrub(), Paths: m.Recoveries, Quarantines: a.Quarantines(),
		Flushes: m.Flushes, FlushErrors: m.FlushErrors, Unflushed: m.Unflushed}
	p := a.CopyProgress()
	r.Copied = p.TotalBytes
	if len(p.Partitions) > 0 {
		r.Copy = &CopyReport{Partitions: len(p.Partitions), Percent: p.Percent, BytesPerSecond: p.BytesPerSecond,
			Seconds: -1, Throttled: t.Holds, UnderWay: p.Partitions[:min(maxUnderWay, len(p.Partitions))]}
		if p.Left >= 0 {
			r.Copy.Seconds = p.Left.Seconds()
		}
	}
	return r
}
