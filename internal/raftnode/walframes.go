package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// The frames of a raft-wal segment (v0.4.0). A frame begins with a header of eight bytes: its
// type, and the length of the data. In a commit frame the length is replaced by the CRC-32C of
// everything after the previous commit. The data follows, padded to eight bytes.
const (
	walFileHeader  = 32
	walFrameHeader = 8
	walFrameEntry  = 1
	walFrameIndex  = 2
	walFrameCommit = 3
	walSector      = 512
)

var errDamagedInside = errors.New("committed entries follow damaged ones")

// findWALCommit returns the position of the next commit frame. It returns false if a frame
// before it is invalid.
func findWALCommit(raw []byte, at int) (commit int, ok bool) {
	for at+walFrameHeader <= len(raw) {
		switch raw[at] {
		case walFrameEntry, walFrameIndex:
			n := int64(binary.LittleEndian.Uint32(raw[at+4:]))
			next := int64(at) + walFrameHeader + (n+7)/8*8
			if next > int64(len(raw)) {
				return 0, false
			}
			at = int(next)
		case walFrameCommit:
			return at, true
		default:
			return 0, false
		}
	}
	return 0, false
}

func walChecksumOK(raw []byte, from, commit int) bool {
	return crc32.Checksum(raw[from:commit], castagnoli) == binary.LittleEndian.Uint32(raw[commit+4:])
}

// checkTorn checks a segment that raft-wal found to end early. After a crash only the last
// batch may be incomplete, and it was never acknowledged. raft-wal treats any damage like that,
// and would drop the batches after it.
func checkTorn(raw []byte) error {
	from, at := 0, walFileHeader
	for {
		commit, ok := findWALCommit(raw, at)
		if !ok {
			break
		}
		if !walChecksumOK(raw, from, commit) {
			if fullyWritten(raw, max(from, walFileHeader), commit) {
				return fmt.Errorf("bytes %d to %d: %w", from, commit, errDamaged)
			}
			break
		}
		from = commit + walFrameHeader
		at = from
	}
	// is there a complete batch after the damage?
	for i := from; i+walFrameHeader <= len(raw); i += 8 {
		if binary.LittleEndian.Uint32(raw[i:]) != walFrameCommit {
			continue
		}
		begin := i + walFrameHeader
		if commit, ok := findWALCommit(raw, begin); ok && commit > begin && walChecksumOK(raw, begin, commit) {
			return fmt.Errorf("byte %d: %w: %w", from, errDamagedInside, errDamaged)
		}
	}
	return nil
}

// fullyWritten reports whether every sector of a batch was written; the file held zeros before.
// A batch that was fully written and has a wrong checksum is damaged, not torn.
func fullyWritten(raw []byte, from, to int) bool {
	for from < to {
		end := min(to, (from/walSector+1)*walSector)
		if len(bytes.TrimLeft(raw[from:end], "\x00")) == 0 {
			return false
		}
		from = end
	}
	return true
}
