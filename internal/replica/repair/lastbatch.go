package repair

import (
	"bytes"

	"lockstep/kafkawire"
)

// WithoutRecords returns a copy of a log's last batch that has only what is needed to compare and continue the log. Every
// partition keeps its last batch while it is connected or waits for a copy, so whole batches would take gigabytes. Markers and
// fillers stay whole, because only their records identify them. It returns nil if b is nil.
func WithoutRecords(b kafkawire.Batch) kafkawire.Batch {
	if b != nil && !b.IsControl() && !b.MayBeFiller() {
		b = b[:kafkawire.BatchHeaderLen]
	}
	return bytes.Clone(b)
}
