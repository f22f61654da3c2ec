package walstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft-wal/types"
)

// The frames of a raft-wal segment. A frame begins with a header of eight bytes: its
// type, and the length of the data. In a commit frame the length is replaced by the CRC-32C of
// everything after the previous commit. The data follows, padded to eight bytes.
const (
	fileHeaderLen  = 32
	frameHeaderLen = 8
	frameEntry     = 1
	frameIndex     = 2
	frameCommit    = 3
	sector         = 512
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// fileHeader returns the first bytes of a segment: a magic number and version 0, then its identity.
func fileHeader(info types.SegmentInfo) []byte {
	b := make([]byte, 0, fileHeaderLen)
	for _, v := range [...]uint64{0x58eb6b0d, info.BaseIndex, info.ID, info.Codec} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

// frameLen returns the length of a frame with n bytes of data.
func frameLen(n int) int { return frameHeaderLen + roundUp(n, 8) }

// entryOffsets returns where the entries of a segment begin, up to the first invalid frame.
func entryOffsets(raw []byte) (offsets []uint32) {
	for at := int64(fileHeaderLen); at+frameHeaderLen <= int64(len(raw)); {
		n := int64(binary.LittleEndian.Uint32(raw[at+4:]))
		switch raw[at] {
		case frameEntry:
			offsets = append(offsets, uint32(at))
		case frameCommit:
			n = 0
		default: // only a commit follows the index
			return offsets
		}
		at += frameHeaderLen + (n+7)/8*8
	}
	return offsets
}

var errDamagedInside = errors.New("committed entries follow damaged ones")

// findCommit returns the position of the next commit frame. It returns false if a frame
// before it is invalid.
func findCommit(raw []byte, at int) (commit int, ok bool) {
	for at+frameHeaderLen <= len(raw) {
		switch raw[at] {
		case frameEntry, frameIndex:
			n := int64(binary.LittleEndian.Uint32(raw[at+4:]))
			next := int64(at) + frameHeaderLen + (n+7)/8*8
			if next > int64(len(raw)) {
				return 0, false
			}
			at = int(next)
		case frameCommit:
			return at, true
		default:
			return 0, false
		}
	}
	return 0, false
}

func checksumOK(raw []byte, from, commit int) bool {
	return crc32.Checksum(raw[from:commit], castagnoli) == binary.LittleEndian.Uint32(raw[commit+4:])
}

// checkTorn returns the end of the newest segment's complete batches, and tells a torn write from corruption. A crash can tear
// only the last batch, which was never acknowledged. raft-wal would treat any damage as a torn write, and silently drop the
// batches after it.
func checkTorn(raw []byte) (end int, err error) {
	from := 0
	at := fileHeaderLen
	for {
		commit, ok := findCommit(raw, at)
		if !ok {
			if oneBitOff(raw[from:], at-from) {
				return from, fmt.Errorf("a frame's header after byte %d: %w", from, ErrDamaged)
			}
			break
		}
		if !checksumOK(raw, from, commit) {
			if fullyWritten(raw, max(from, fileHeaderLen), commit) {
				return from, fmt.Errorf("bytes %d to %d: %w", from, commit, ErrDamaged)
			}
			break
		}
		from = commit + frameHeaderLen
		at = from
	}
	// is there a complete batch after the damage?
	for i := from; i+frameHeaderLen <= len(raw); i += 8 {
		if raw[i] != frameCommit {
			continue
		}
		begin := i + frameHeaderLen
		if commit, ok := findCommit(raw, begin); ok && commit > begin && checksumOK(raw, begin, commit) {
			return from, fmt.Errorf("byte %d: %w: %w", from, errDamagedInside, ErrDamaged)
		}
	}
	return from, nil
}

// writtenLen returns the length without trailing zeros. The newest segment ends with megabytes of them, so whole blocks are
// compared first.
func writtenLen(raw []byte) int {
	for bytes.HasSuffix(raw, zeros[:]) {
		raw = raw[:len(raw)-len(zeros)]
	}
	return len(bytes.TrimRight(raw, "\x00"))
}

// oneBitOff reports whether flipping one bit in a frame header makes an unterminated batch valid. That means corruption, not a
// crash. The first frame is at offset first.
func oneBitOff(raw []byte, first int) bool {
	// The checksum in the commit may end with zeros.
	batch := bytes.Clone(raw[:min(len(raw), writtenLen(raw)+frameHeaderLen)])
	for at := first; at+frameHeaderLen <= len(batch); at += frameLen(int(binary.LittleEndian.Uint32(batch[at+4:]))) {
		for bit := range 8 * frameHeaderLen {
			batch[at+bit/8] ^= 1 << (bit % 8)
			if commit, ok := findCommit(batch, at); ok && commit > first && checksumOK(batch, 0, commit) {
				return true
			}
			batch[at+bit/8] ^= 1 << (bit % 8)
		}
		if batch[at] != frameEntry && batch[at] != frameIndex {
			break
		}
	}
	return false
}

// fullyWritten reports whether every sector of a batch reached the disk, so that a wrong checksum means corruption and not a
// torn write. Unwritten sectors read as zeros. The first and last sector have a header, and the commit frame records how many
// of the others were legitimately all zeros.
func fullyWritten(raw []byte, from, commit int) bool {
	return zeroSectors(raw[:commit], from) <= binary.LittleEndian.Uint32(raw[commit:])>>8
}

// zeroSectors counts the whole sectors after from that hold only zeros. raw begins with a sector.
func zeroSectors(raw []byte, from int) (n uint32) {
	for at := roundUp(from, sector); at+sector <= len(raw); at += sector {
		if bytes.Equal(raw[at:at+sector], zeros[:sector]) {
			n++
		}
	}
	return n
}
