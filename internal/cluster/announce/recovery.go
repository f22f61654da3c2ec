package announce

import (
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/sys/progress"
)

// RecoveryReport is a node's report on its Raft logs, on copies from peers and on damage that
// it found. Counters begin with the process.
type RecoveryReport struct {
	Log LogReport `json:"log"` // the size of the node's Raft logs
	// Copy is present while the node copies partitions from its peers.
	Copy *CopyReport `json:"copy,omitempty"`

	Copied int64 `json:"copied_bytes"` // bytes copied from peers
	// Throttle is the input of the throttle that slows copies in favor of clients. It is absent on a witness.
	Throttle *throttle.Report `json:"throttle,omitempty"`

	// Scrub is the state of the scrub, which compares the broker's logs with what was committed.
	Scrub       repair.ScrubStatus      `json:"scrub"`
	Paths       map[apply.Path]uint64   `json:"paths,omitempty"`       // the number of recoveries, by method
	Quarantines map[repair.Cause]uint64 `json:"quarantines,omitempty"` // the number of quarantines, by cause
	// Flushes is the number of flushes of the broker's log directories.
	Flushes     uint64 `json:"flushes"`
	FlushErrors uint64 `json:"flush_errors"`        // the number of failed flushes
	Unflushed   bool   `json:"unflushed,omitempty"` // true if the last flush failed

	// Saved is the number of records that only this machine has, and that a rebuild has saved in data_dir.
	Saved int64 `json:"saved_records,omitempty"`
	// Unsaved is the number of records that only this machine has, and that are still on its broker.
	Unsaved int64 `json:"unsaved_records,omitempty"`
}

// LogReport is the size of all Raft logs of a node together, in bytes.
type LogReport struct {
	Bytes    int64 `json:"bytes"` // the size of the entries
	Retained int64 `json:"held"`  // bytes that the broker may not have on disk yet
	Limit    int64 `json:"limit"` // raft.log_limit_bytes
	Disk     int64 `json:"disk"`  // the disk space of the files
	// Throttled is the list of Raft groups whose logs exceed their share of the limit.
	Throttled []uint32 `json:"throttled,omitempty"`
}

// CopyReport is the progress of the copies from peers' brokers.
type CopyReport struct {
	Partitions     int     `json:"partitions"`          // partitions still to be copied
	Percent        float64 `json:"percent"`             // the progress of all copies
	BytesPerSecond float64 `json:"bytes_per_second"`    // the current rate
	Seconds        float64 `json:"seconds_left"`        // the time left, or -1 if unknown
	Throttled      bool    `json:"throttled,omitempty"` // true if the copies are slowed in favor of clients
	// UnderWay is the list of partitions that are being copied, or that wait for a comparison of their keys. The list is capped.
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

// Report makes a RecoveryReport from the reports of the node's components.
func Report(m apply.Metrics, p repair.CopyProgress, scrub repair.ScrubStatus, log LogReport, t throttle.Report) RecoveryReport {
	r := RecoveryReport{Log: log, Throttle: &t, Scrub: scrub, Paths: m.Recoveries, Quarantines: m.Quarantines,
		Flushes: m.Flushes, FlushErrors: m.FlushErrors, Unflushed: m.Unflushed}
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

// CopyAdvances reports whether the node has copied anything in the last seconds. r may be nil.
func (r *RecoveryReport) CopyAdvances() bool {
	return r != nil && r.Copy != nil && r.Copy.BytesPerSecond > 0
}

// SegmentsReport says whether a node writes new replicas as segment files. A witness has none.
type SegmentsReport struct {
	Enabled bool `json:"enabled"` // true if recovery.write_segments allows it
	Usable  bool `json:"usable"`  // true if the node can write segment files
	// Reason is why the node cannot write segment files. It is absent while the broker is being tested.
	Reason string `json:"reason,omitempty"`
	Loads  int64  `json:"loads"` // the number of topics loaded from segment files

	// ProduceSeconds is the estimated time for the node's remaining copies and restore with Produce requests.
	ProduceSeconds float64 `json:"seconds_by_produce,omitempty"`
	// SegmentsSeconds is the estimated time for the node's remaining copies and restore with segment files.
	SegmentsSeconds float64 `json:"seconds_as_segments,omitempty"`
}

// Expected reports whether the node is expected to write its next replica as segment files. r may be nil.
func (r *SegmentsReport) Expected() bool { return r != nil && r.Enabled && r.Reason == "" }
