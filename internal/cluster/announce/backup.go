package announce

import (
	"maps"
	"slices"

	"lockstep/internal/sys/finding"
)

// BackupReport is the backup state that a node with backup.to sends to its peers. Times are cluster time. A point is a restore
// point, a generation is a full backup and its increments, and the store is the backup's destination.
type BackupReport struct {
	IntervalMs int64 `json:"interval_ms,omitempty"` // 0: the node reads backups, but never uploads
	KeepMs     int64 `json:"keep_ms,omitempty"`
	Uploading  bool  `json:"uploading,omitempty"`
	// CompleteMs is when the store was last up to date. OldestMs is the time of the oldest complete point.
	CompleteMs int64 `json:"complete_ms,omitempty"`
	OldestMs   int64 `json:"oldest_ms,omitempty"`
	BackupLoad
	Excluded ExcludedTopics `json:"excluded,omitzero"`
	// Generation is the highest generation number that any node is known to have written.
	Generation int `json:"generation,omitempty"`
	// Unstored counts the offsets that were deleted before this process could back them up.
	Unstored  int64  `json:"unstored_offsets,omitempty"`
	Problem   string `json:"problem,omitempty"`   // why the last point failed
	Undeleted string `json:"undeleted,omitempty"` // why old generations were not deleted

	// Key identifies the encryption key.
	Key string `json:"key,omitempty"`
	// Turn grows when the node gives up uploading, so that another takes over. Unreached says why it cannot upload now.
	Turn      int64  `json:"turn,omitempty"`
	Unreached string `json:"unreached,omitempty"`
	// Point names the last complete point. Incomplete is set if the store has since lost a part of that point.
	Point      string `json:"point,omitempty"`
	Incomplete bool   `json:"unsound,omitempty"`
	// VerifiedMs is when the newest point was last read back. Unverified says why verification makes no progress.
	VerifiedMs int64    `json:"proven_ms,omitempty"`
	Unverified string   `json:"unproven,omitempty"`
	Damage     []string `json:"damage,omitempty"` // one message per damaged generation
	Others     []string `json:"others,omitempty"` // generations from another history (a drill, or before a recover)

	// Each What of these findings continues the words "the backup ". StoreFindings are those of store.Concerns, and ForkFindings are
	// set for a while after the backup has moved to a new folder.
	StoreFindings []finding.Finding `json:"store_findings,omitempty"`
	SizeFindings  []finding.Finding `json:"size_findings,omitempty"`
	ForkFindings  []finding.Finding `json:"fork_findings,omitempty"`
}

// ExcludedTopics is what backup.exclude leaves out. Only the uploader sets Count and Topics.
type ExcludedTopics struct {
	Patterns []string `json:"patterns,omitempty"` // sorted
	Count    int      `json:"count,omitempty"`
	Topics   []string `json:"topics,omitempty"` // the first of them
}

// BackupLoad is how the uploader keeps up with the cluster's size.
type BackupLoad struct {
	Copying     bool    `json:"copying,omitempty"`           // a full backup is in progress
	CopySeconds float64 `json:"copy_seconds_left,omitempty"` // 0 if unknown

}

// RestoreReport is a node's unfinished restore.
type RestoreReport struct {
	Topic   string `json:"topic,omitempty"`   // the topic, unless a whole backup is restored
	Topics  int    `json:"topics"`            // the number of topics
	PointMs int64  `json:"point_ms"`          // the restore point, in milliseconds since 1970
	Bytes   int64  `json:"bytes"`             // bytes restored so far
	Total   int64  `json:"total"`             // bytes to restore in total
	Problem string `json:"problem,omitempty"` // why the restore does not advance
}

// Uploader returns the node that uploads the backup, or 0: the lowest Turn wins, then the lowest id.
func Uploader(reports map[int32]BackupReport) (uploader int32) {
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		if r := reports[id]; r.IntervalMs > 0 && (uploader == 0 || r.Turn < reports[uploader].Turn) {
			uploader = id
		}
	}
	return uploader
}
