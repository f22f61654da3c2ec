package walstore

import "sync"

// A segment's blocks are preallocated but unwritten. The first write to such a block forces the next sync to commit the file
// system's journal, which writes several more blocks. While batches are small, the log therefore writes zeros to many blocks
// ahead, and pays for the journal commit only once.

const (
	aheadBytes = 2 * maxBlock
	// For a batch above smallBatch the zeros would cost as much as they save. Zeros are written only after smallRun small batches in
	// a row.
	smallBatch = 4 << 10
	smallRun   = 32
)

// alignedZeros are never changed.
var alignedZeros = sync.OnceValue(func() []byte { return aligned(make([]byte, aheadBytes+maxBlock), aheadBytes, maxBlock) })

// zeroAhead writes zeros where a segment reads as zeros anyway, so a crash at any moment changes nothing.
type zeroAhead struct {
	small int   // batches in a row
	to    int64 // where the zeros end
}

// write is called when w has a whole batch of that size, before its sync. The file ends at limit.
func (z *zeroAhead) write(w *blockWriter, size int, limit int64) {
	z.small++
	if size > smallBatch {
		z.small = 0
	}

	from := w.at + int64(roundUp(w.n, w.file.Block()))
	if z.small < smallRun || from <= z.to || from+aheadBytes > limit || w.err != nil {
		return
	}

	_, w.err = w.file.WriteAt(alignedZeros(), from)
	z.to = from + aheadBytes
}
