package doctor

import (
	"fmt"

	"lockstep/internal/backup/restore"
	"lockstep/internal/sys/progress"
)

// Conservative copy rates per second. A filler is a placeholder record for an offset gap.
const (
	assumedBytes   = 100 << 20
	assumedBatches = 10_000
	assumedFillers = 5_000_000
)

// copyTime estimates how long a joining node takes to copy the topics to its broker.
func (m *Move) copyTime() []Finding {
	var bytes, batches, fillers int64
	for _, t := range m.Topics {
		if t.Err != nil || t.Problem != "" { // its own finding says what to do
			return ok("it is not known, because topic %s was not read to its end", t.Name)
		}
		bytes, batches, fillers = bytes+t.Bytes, batches+t.Batches, fillers+t.Fillers
	}
	seconds := max(float64(bytes)/assumedBytes, float64(batches)/assumedBatches) + float64(fillers)/assumedFillers
	assumed := fmt.Sprintf("%s, %d batches or %d such offsets a second", progress.Bytes(assumedBytes), assumedBatches, assumedFillers)
	if bound := float64(bytes+fillers) / float64(m.CopyRate); m.CopyRate > 0 && bound > seconds { // it counts an offset as a byte
		seconds, assumed = bound, progress.Bytes(m.CopyRate)+" a second, which is recovery.copy_bytes_per_second"
	}
	return ok("each broker that joins copies %s in %d batches, and fills %d offsets without a record: about %s, assuming %s; "+
		"clients are served meanwhile, and it takes longer if it slows them", progress.Bytes(bytes), batches, fillers, restore.About(seconds), assumed)
}
