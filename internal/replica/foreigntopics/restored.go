package foreigntopics

import "context"

// RestoredLogs is what a restore knows of the logs that it has written.
type RestoredLogs struct {
	// Gaps says that they may have offset gaps. The topic is compacted, though not on the broker until it is adopted.
	Gaps bool
	// Loaded says that the broker has loaded them from segment files. The node has checked every batch on its way there, and no
	// hash describes a restored log, so only the last batch is read.
	Loaded bool
}

// ScanRestored is Scan for a topic that this node has restored.
func (s *Scanner) ScanRestored(ctx context.Context, name string, topic uint64, logs RestoredLogs) (*Content, error) {
	own := New(s.self, s.owner, s.b)
	own.restored = logs
	own.ofRestore = true
	return own.Scan(ctx, name, topic)
}
