package monitor

import (
	"maps"
	"slices"
)

// BackupReport is what a node with backup.to announces. Times are the cluster's.
type BackupReport struct {
	IntervalMs int64 `json:"interval_ms,omitempty"` // 0: it only reads
	KeepMs     int64 `json:"keep_ms,omitempty"`
	Uploading  bool  `json:"uploading,omitempty"`
	// CompleteMs is when the store last had everything, and OldestMs the time of its first complete point.
	CompleteMs int64 `json:"complete_ms,omitempty"`
	OldestMs   int64 `json:"oldest_ms,omitempty"`
	Copying    bool  `json:"copying,omitempty"` // a full copy is under way
	// Generation is the highest number that any uploader is known to have written.
	Generation int `json:"generation,omitempty"`
	// Unstored counts the offsets that were deleted before this process could store them.
	Unstored  int64  `json:"unstored_offsets,omitempty"`
	Problem   string `json:"problem,omitempty"`   // of the last point
	Undeleted string `json:"undeleted,omitempty"` // why old generations stay
}

// RestoreReport is a node's unfinished restore.
type RestoreReport struct {
	Topic   string `json:"topic,omitempty"` // empty: all of a backup
	Topics  int    `json:"topics"`
	PointMs int64  `json:"point_ms"`
	Bytes   int64  `json:"bytes"`
	Total   int64  `json:"total"`
	Problem string `json:"problem,omitempty"`
}

// BackupReports returns those of the nodes that could read a log now. Any goroutine.
func (c *Monitor) BackupReports() map[int32]BackupReport {
	reports := make(map[int32]BackupReport)
	for id, a := range c.Announcements() {
		if a.Backup != nil && HasBroker(a) {
			reports[id] = *a.Backup
		}
	}
	return reports
}

// Uploader returns the node that takes the points, 0 if there is none.
func Uploader(reports map[int32]BackupReport) int32 {
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		if reports[id].IntervalMs > 0 {
			return id
		}
	}
	return 0
}
