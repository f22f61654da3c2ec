package snapstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/sys/failpoint"
)

// A snapshot has two states of a group: the state machine at the snapshot's index, for Raft, and the checkpoint, an older
// state from which the log is replayed to the broker. Their size depends on partitions and producers, not on data.
//
//	magic "LKSN" | version 1 | index 8 | checkpoint index 8
//	| incarnation length 1 | incarnation
//	| state length 8 | state | checkpoint length 8 | checkpoint | CRC-32C of all before 4
//
// Integers are big-endian. The incarnation identifies the node that took the snapshot. The checkpoint is only
// valid for that node's broker.
const (
	snapshotMagic    = "LKSN"
	snapshotVersion  = 1
	snapshotFixed    = 4 + 1 + 8 + 8 + 1
	maxIncarnation   = 255
	maxSnapshotBytes = 1 << 30
)

var (
	// ErrDamaged is wrapped by all errors about a snapshot that is not what was written.
	ErrDamaged         = errors.New("the snapshot is damaged")
	errSnapshotVersion = errors.New("the snapshot was written by another version of lockstep")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header is the beginning of a snapshot, without its states.
type Header struct {
	Index, CheckpointIndex uint64
	Incarnation            string
}

// logNeededAfter returns the index after which a node needs the log to use the snapshot. A
// checkpoint of another node does not count.
func (h Header) logNeededAfter(incarnation string) uint64 {
	if h.Incarnation == incarnation {
		return h.CheckpointIndex
	}
	return h.Index
}

// Snapshot is the contents of a snapshot. It implements raft.FSMSnapshot.
type Snapshot struct {
	Header
	State, Checkpoint []byte
}

// Encode returns the bytes of the snapshot.
func (s *Snapshot) Encode() []byte {
	out := make([]byte, 0, snapshotFixed+len(s.Incarnation)+16+len(s.State)+len(s.Checkpoint)+4)
	out = append(out, snapshotMagic...)
	out = append(out, snapshotVersion)
	out = binary.BigEndian.AppendUint64(out, s.Index)
	out = binary.BigEndian.AppendUint64(out, s.CheckpointIndex)
	out = append(out, byte(len(s.Incarnation)))
	out = append(out, s.Incarnation...)
	out = binary.BigEndian.AppendUint64(out, uint64(len(s.State)))
	out = append(out, s.State...)
	out = binary.BigEndian.AppendUint64(out, uint64(len(s.Checkpoint)))
	out = append(out, s.Checkpoint...)
	return binary.BigEndian.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

// parseSnapshotHeader decodes the header and returns the bytes after it.
func parseSnapshotHeader(b []byte) (Header, []byte, error) {
	var h Header
	if len(b) < snapshotFixed || string(b[:4]) != snapshotMagic {
		return h, nil, fmt.Errorf("no header: %w", ErrDamaged)
	}
	if b[4] != snapshotVersion {
		return h, nil, fmt.Errorf("version %d: %w", b[4], errSnapshotVersion)
	}
	h.Index = binary.BigEndian.Uint64(b[5:])
	h.CheckpointIndex = binary.BigEndian.Uint64(b[13:])
	n := int(b[21])
	if len(b) < snapshotFixed+n {
		return h, nil, fmt.Errorf("short header: %w", ErrDamaged)
	}
	h.Incarnation = string(b[snapshotFixed : snapshotFixed+n])
	return h, b[snapshotFixed+n:], nil
}

// decodeSnapshot decodes a whole snapshot. The states share memory with b.
func decodeSnapshot(b []byte) (*Snapshot, error) {
	h, rest, err := parseSnapshotHeader(b)
	if err != nil {
		return nil, err
	}
	if len(rest) < 4 || crc32.Checksum(b[:len(b)-4], castagnoli) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return nil, fmt.Errorf("checksum: %w", ErrDamaged)
	}
	s := &Snapshot{Header: h}
	rest = rest[:len(rest)-4]
	for _, part := range []*[]byte{&s.State, &s.Checkpoint} {
		if len(rest) < 8 || binary.BigEndian.Uint64(rest) > uint64(len(rest)-8) {
			return nil, fmt.Errorf("short state: %w", ErrDamaged)
		}
		n := binary.BigEndian.Uint64(rest)
		*part = rest[8 : 8+n : 8+n]
		rest = rest[8+n:]
	}
	if len(rest) != 0 || s.CheckpointIndex > s.Index {
		return nil, fmt.Errorf("contents: %w", ErrDamaged)
	}
	return s, nil
}

// check returns an error unless both states can be decoded.
func (s *Snapshot) check() error {
	for _, raw := range [][]byte{s.State, s.Checkpoint} {
		if _, err := fsm.DecodeGroup(raw); err != nil {
			if errors.Is(err, fsm.ErrUnknownState) {
				return fmt.Errorf("%w: %w", errSnapshotVersion, err)
			}
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
	}
	return nil
}

// Read reads and decodes a snapshot.
func Read(r io.Reader) (*Snapshot, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxSnapshotBytes+1))
	if err != nil {
		return nil, fmt.Errorf("read a snapshot: %w", err)
	}
	if len(raw) > maxSnapshotBytes {
		return nil, fmt.Errorf("more than %d bytes: %w", maxSnapshotBytes, ErrDamaged)
	}
	return decodeSnapshot(raw)
}

// Persist implements raft.FSMSnapshot. The sink has the snapshot's index, which may be above the last entry with commands.
func (s *Snapshot) Persist(to raft.SnapshotSink) error {
	if sink, ok := to.(*snapshotSink); ok {
		s.Index = max(s.Index, sink.meta.Index)
		sink.own = true
	}
	raw := s.Encode()
	if len(raw) > maxSnapshotBytes {
		return errors.Join(fmt.Errorf("the Raft group's state takes %d bytes, but a snapshot can hold at most %d: delete topics", len(raw), maxSnapshotBytes), to.Cancel())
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
func (s *Snapshot) Release() {}
