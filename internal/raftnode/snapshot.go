package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/testkit/failpoint"
)

// A snapshot has two states of a group. Raft needs the state machine at the snapshot's index.
// The applier needs the checkpoint, from which it reads the log on. The size of both depends on
// partitions and producers, not on data.
//
//	magic "LKSN" | version 1 | index 8 | checkpoint index 8
//	| incarnation length 1 | incarnation
//	| state length 8 | state | checkpoint length 8 | checkpoint | CRC-32C of all before 4
//
// Integers are big-endian. The incarnation is that of the node that took the snapshot. The
// checkpoint is only valid for that node's broker.
const (
	snapshotMagic    = "LKSN"
	snapshotVersion  = 1
	snapshotFixed    = 4 + 1 + 8 + 8 + 1
	maxIncarnation   = 255
	maxSnapshotBytes = 1 << 30
)

var (
	errBadSnapshot     = errors.New("the snapshot is damaged")
	errSnapshotVersion = errors.New("the snapshot was written by another version of lockstep")
)

// snapshotHeader is the beginning of a snapshot, without its states.
type snapshotHeader struct {
	index, checkpointIndex uint64
	incarnation            string
}

// logNeededAfter returns the index after which a node needs the log to use the snapshot. A
// checkpoint of another node does not count.
func (h snapshotHeader) logNeededAfter(incarnation string) uint64 {
	if h.incarnation == incarnation {
		return h.checkpointIndex
	}
	return h.index
}

type snapshot struct {
	snapshotHeader
	state, checkpoint []byte
}

func (s *snapshot) encode() []byte {
	out := make([]byte, 0, snapshotFixed+len(s.incarnation)+16+len(s.state)+len(s.checkpoint)+4)
	out = append(out, snapshotMagic...)
	out = append(out, snapshotVersion)
	out = binary.BigEndian.AppendUint64(out, s.index)
	out = binary.BigEndian.AppendUint64(out, s.checkpointIndex)
	out = append(out, byte(len(s.incarnation)))
	out = append(out, s.incarnation...)
	out = binary.BigEndian.AppendUint64(out, uint64(len(s.state)))
	out = append(out, s.state...)
	out = binary.BigEndian.AppendUint64(out, uint64(len(s.checkpoint)))
	out = append(out, s.checkpoint...)
	return binary.BigEndian.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

// parseSnapshotHeader decodes the header and returns the bytes after it.
func parseSnapshotHeader(b []byte) (snapshotHeader, []byte, error) {
	var h snapshotHeader
	if len(b) < snapshotFixed || string(b[:4]) != snapshotMagic {
		return h, nil, fmt.Errorf("no header: %w", errBadSnapshot)
	}
	if b[4] != snapshotVersion {
		return h, nil, fmt.Errorf("version %d: %w", b[4], errSnapshotVersion)
	}
	h.index, h.checkpointIndex = binary.BigEndian.Uint64(b[5:]), binary.BigEndian.Uint64(b[13:])
	n := int(b[21])
	if len(b) < snapshotFixed+n {
		return h, nil, fmt.Errorf("short header: %w", errBadSnapshot)
	}
	h.incarnation = string(b[snapshotFixed : snapshotFixed+n])
	return h, b[snapshotFixed+n:], nil
}

// decodeSnapshot decodes a whole snapshot. The states share memory with b.
func decodeSnapshot(b []byte) (*snapshot, error) {
	h, rest, err := parseSnapshotHeader(b)
	if err != nil {
		return nil, err
	}
	if len(rest) < 4 || crc32.Checksum(b[:len(b)-4], castagnoli) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return nil, fmt.Errorf("checksum: %w", errBadSnapshot)
	}
	s := &snapshot{snapshotHeader: h}
	rest = rest[:len(rest)-4]
	for _, part := range []*[]byte{&s.state, &s.checkpoint} {
		if len(rest) < 8 || binary.BigEndian.Uint64(rest) > uint64(len(rest)-8) {
			return nil, fmt.Errorf("short state: %w", errBadSnapshot)
		}
		n := binary.BigEndian.Uint64(rest)
		*part, rest = rest[8:8+n:8+n], rest[8+n:]
	}
	if len(rest) != 0 || s.checkpointIndex > s.index {
		return nil, fmt.Errorf("contents: %w", errBadSnapshot)
	}
	return s, nil
}

// check returns an error unless both states can be decoded.
func (s *snapshot) check() error {
	for _, raw := range [][]byte{s.state, s.checkpoint} {
		if _, err := fsm.DecodeGroup(raw); err != nil {
			if errors.Is(err, fsm.ErrUnknownState) {
				return fmt.Errorf("%w: %w", errSnapshotVersion, err)
			}
			return fmt.Errorf("%w: %w", errBadSnapshot, err)
		}
	}
	return nil
}

func readSnapshot(r io.Reader) (*snapshot, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxSnapshotBytes+1))
	if err != nil {
		return nil, fmt.Errorf("read a snapshot: %w", err)
	}
	if len(raw) > maxSnapshotBytes {
		return nil, fmt.Errorf("more than %d bytes: %w", maxSnapshotBytes, errBadSnapshot)
	}
	return decodeSnapshot(raw)
}

// Persist implements raft.FSMSnapshot. The sink has the snapshot's index, which may be above the
// last entry with commands.
func (s *snapshot) Persist(to raft.SnapshotSink) error {
	if sink, ok := to.(*snapshotSink); ok {
		s.index = max(s.index, sink.index)
		sink.own = true
	}
	raw := s.encode()
	if len(raw) > maxSnapshotBytes {
		return errors.Join(fmt.Errorf("the Raft group's state takes %d bytes, a snapshot at most %d: delete topics", len(raw), maxSnapshotBytes), to.Cancel())
	}
	failpoint.Hit(failpoint.SnapshotBefore)
	if _, err := to.Write(raw); err != nil {
		return errors.Join(err, to.Cancel())
	}
	err := to.Close()
	failpoint.Hit(failpoint.SnapshotAfter)
	return err
}

// Release implements raft.FSMSnapshot.
func (s *snapshot) Release() {}
