package throttle

// A broker works for each batch and each record, whatever their size. These are the bytes that take
// it about as long.
const (
	batchCost = 1 << 10
	// OffsetCost is that of a record, and so of a filler's offset.
	OffsetCost = 16
)

// Cost returns the work of writing one batch to a broker, in bytes.
func Cost(bytes int, offsets int64) int64 { return batchCost + int64(bytes) + OffsetCost*offsets }
