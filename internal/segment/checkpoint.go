package segment

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
)

// A checkpoint is in Lockstep's own format: checkpointHead, the three indexes, the producer snapshot, and a CRC-32C of them all.
type checkpointHead struct {
	Version                    int16
	Extent                     Extent
	State                      indexState
	Index, TimeIndex, TxnIndex uint32 // the lengths of the three indexes, in bytes
}

const checkpointVersion = 1

var errCheckpoint = fmt.Errorf("%w: a damaged checkpoint", ErrInvalid)

// Checkpoint encodes the Builder's state, so that Resume can continue without reading the batches again.
func (b *Builder) Checkpoint() []byte {
	head := appendFields(nil, checkpointHead{Version: checkpointVersion, Extent: b.Extent, State: b.state,
		Index: uint32(len(b.index)), TimeIndex: uint32(len(b.timeIndex)), TxnIndex: uint32(len(b.txnIndex))})
	raw := slices.Concat(head, b.index, b.timeIndex, b.txnIndex, b.producers.snapshot())
	return binary.BigEndian.AppendUint32(raw, crc32.Checksum(raw, castagnoli))
}

// Resume restores a Builder from a checkpoint, or returns ErrInvalid. The Builder keeps references to the checkpoint's memory.
func Resume(checkpoint []byte, limits Limits) (*Builder, error) {
	end := len(checkpoint) - crc32.Size
	if end < 0 || binary.BigEndian.Uint32(checkpoint[end:]) != crc32.Checksum(checkpoint[:end], castagnoli) {
		return nil, errCheckpoint
	}

	var head checkpointHead
	at, err := binary.Decode(checkpoint[:end], binary.BigEndian, &head)
	if err != nil || !head.valid(end-at) {
		return nil, errCheckpoint
	}

	rest := checkpoint[at:end]
	take := func(n uint32) (part []byte) {
		part = rest[:n:n]
		rest = rest[n:]
		return part
	}
	b := &Builder{Extent: head.Extent, limits: limits, state: head.State}
	b.index = take(head.Index)
	b.timeIndex = take(head.TimeIndex)
	b.txnIndex = take(head.TxnIndex)

	b.producers, err = decodeSnapshot(rest)
	if err != nil {
		return nil, err
	}
	return b, nil
}

func (h checkpointHead) valid(remainingBytes int) bool {
	return h.Version == checkpointVersion && h.Index%indexEntryLen == 0 && h.TimeIndex%timeIndexEntryLen == 0 &&
		int64(h.Index)+int64(h.TimeIndex)+int64(h.TxnIndex) <= int64(remainingBytes)
}
