package throttle

// A broker has a fixed overhead per batch and per record. These constants express it in bytes.
const (
	batchCost = 1 << 10
	// OffsetCost is the overhead of a record, also of a filler for a missing offset.
	OffsetCost = 16
)

// Cost returns the work of writing one batch to a broker, in bytes.
func Cost(bytes int, offsets int64) int64 { return batchCost + int64(bytes) + OffsetCost*offsets }
