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

	// Key names the key that encrypts. A build that announces none never hands the upload over.
	Key string `json:"key,omitempty"`
	// Turn grows when the node gives up on the store. Unreached says why it could not upload now.
	Turn      int64  `json:"turn,omitempty"`
	Unreached string `json:"unreached,omitempty"`
	// Point is the last complete one. Incomplete says that the store has since lost some of it.
	Point      string `json:"point,omitempty"`
	Incomplete bool   `json:"unsound,omitempty"`
	// VerifiedMs is when the newest point was last read back. Unverified says why verification makes no progress.
	VerifiedMs int64    `json:"proven_ms,omitempty"`
	Unverified string   `json:"unproven,omitempty"`
	Damage     []string `json:"damage,omitempty"`   // of each damaged generation
	Others     []string `json:"others,omitempty"`   // generations of another cluster in this one's folder
	OfStore    []string `json:"of_store,omitempty"` // see store.Inspect
	Forked     string   `json:"forked,omitempty"`   // for a while after it has taken another folder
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

// Uploader returns the node that uploads the backup, 0 if there is none: of those that gave up longest ago, the
// one with the lowest id. An older build looks only at the ids, so it never stands in for another node.
func Uploader(reports map[int32]BackupReport) (uploader int32) {
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		if r := reports[id]; r.IntervalMs > 0 && (uploader == 0 || r.Key != "" && r.Turn < reports[uploader].Turn) {
			uploader = id
		}
	}
	return uploader
}
