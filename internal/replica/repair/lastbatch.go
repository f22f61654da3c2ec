package repair

import (
	"bytes"

	"lockstep/kafkawire"
)

// WithoutRecords returns as much of a log's last batch as is needed to compare and continue that log, in memory of its own. Every
// partition keeps its last batch while it is connected or waits for a copy, so whole batches would take gigabytes. Markers and
// fillers stay whole, because only their records identify them. The result of nil is nil.
func WithoutRecords(b kafkawire.Batch) kafkawire.Batch {
	if b != nil && !b.IsControl() && !b.MayBeFiller() {
		b = b[:kafkawire.BatchHeaderLen]
	}
	return bytes.Clone(b)
}
