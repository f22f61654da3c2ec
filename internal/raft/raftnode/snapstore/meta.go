package snapstore

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/durable"
)

// The files of a snapshot. raft.FileSnapshotStore writes the first two, and has a checksum only for
// the state. The third is the checksum of the first. Older builds neither write nor read it.
const (
	metaFile  = "meta.json"
	stateFile = "state.bin"
	sumFile   = "meta.crc"
)

// sumOf returns the contents of sumFile. The size is left out: checkMeta compares it with the size of stateFile.
func sumOf(m *raft.SnapshotMeta) []byte {
	fields := fmt.Appendf(nil, "%d %d %d %d", m.Version, m.Index, m.Term, m.ConfigurationIndex)
	for _, s := range m.Configuration.Servers {
		fields = fmt.Appendf(fields, " %d %q %q", int(s.Suffrage), s.ID, s.Address)
	}
	return fmt.Appendf(nil, "%08x\n", crc32.Checksum(fields, castagnoli))
}

// writeSum writes sumFile atomically.
func writeSum(dir string, m *raft.SnapshotMeta) error {
	path := filepath.Join(dir, sumFile)
	return durable.WriteVia(path+".tmp", path, sumOf(m), os.O_TRUNC, 0o600)
}

// Open implements raft.SnapshotStore. It verifies the metadata on every call, because a leader sends it to followers.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	dir := filepath.Join(s.dir, id)
	m, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, fmt.Errorf("%s or %s: %w", filepath.Join(dir, metaFile), filepath.Join(dir, stateFile), err)
	}
	if err := checkMeta(dir, m); err != nil {
		return nil, nil, errors.Join(err, r.Close())
	}
	return m, r, nil
}

// checkMeta compares metaFile with the name of its directory, the state and its checksum.
func checkMeta(dir string, m *raft.SnapshotMeta) error {
	path := filepath.Join(dir, metaFile)
	state, err := os.Stat(filepath.Join(dir, stateFile))
	if err != nil {
		return err
	}
	if m.ID != filepath.Base(dir) || !strings.HasPrefix(m.ID, fmt.Sprintf("%d-%d-", m.Term, m.Index)) || m.Size != state.Size() {
		return fmt.Errorf("%s does not belong to this snapshot: %w", path, ErrDamaged)
	}
	switch sum, err := os.ReadFile(filepath.Join(dir, sumFile)); {
	case errors.Is(err, os.ErrNotExist): // an older build took the snapshot
		return nil
	case err != nil:
		return err
	case !bytes.Equal(sum, sumOf(m)):
		return fmt.Errorf("%s does not match %s: %w", path, filepath.Join(dir, sumFile), ErrDamaged)
	}
	return nil
}

// migrate gives a checksum to a snapshot that has none.
func (s *Store) migrate(m *raft.SnapshotMeta) error {
	dir := filepath.Join(s.dir, m.ID)
	if _, err := os.Stat(filepath.Join(dir, sumFile)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return writeSum(dir, m)
}
