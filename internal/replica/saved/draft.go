package saved

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"time"

	"lockstep/internal/sys/durable"
)

// draft is a partition's file while a Search writes it. It keeps no file open, because a topic may have thousands.
type draft struct {
	dir   string
	bytes int64
	hash  hash.Hash
}

func (s *Store) newDraft() (*draft, error) {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, err
	}
	if err := durable.Sync(s.cfg.DataDir); err != nil {
		return nil, err
	}

	dir, err := os.MkdirTemp(s.dir, tempPrefix)
	if err != nil {
		return nil, err
	}
	return &draft{dir: dir, hash: sha256.New()}, nil
}

// append syncs each write, so that no long flush holds up the Raft logs on the same disk.
func (d *draft) append(batches []byte) error {
	f, err := os.OpenFile(filepath.Join(d.dir, logFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}

	d.bytes += int64(len(batches))
	d.hash.Write(batches)
	_, err = f.Write(batches)
	return errors.Join(err, f.Sync(), f.Close())
}

// add turns a draft into an entry. earlier are the existing entries of the same partition and replica, which a failed rebuild may
// have saved. The new entry replaces each one whose records it contains, so that no record is produced twice.
func (s *Store) add(d *draft, e Entry, earlier []Entry) error {
	e.Bytes = d.bytes
	e.SHA256 = hex.EncodeToString(d.hash.Sum(nil))
	e.Saved = time.Now()
	e.ID = fmt.Sprintf("%.200s-%d-%s", e.Topic, e.Partition, filepath.Base(d.dir)[len(tempPrefix):])

	var replaced []Entry
	for _, old := range earlier {
		if old.Produced == 0 && old.InDoubt == nil && old.checkPrefixOf(filepath.Join(d.dir, logFile)) == nil {
			replaced = append(replaced, old)
		}
	}

	if err := durable.WriteJSON(filepath.Join(d.dir, metaFile), e); err != nil {
		return err
	}
	if err := os.Rename(d.dir, s.path(e.ID)); err != nil {
		return err
	}
	s.remember(e)
	if err := durable.Sync(s.dir); err != nil {
		return err
	}

	for _, old := range replaced {
		if err := s.remove(old.ID); err != nil {
			return err
		}
	}
	return nil
}

// checkPrefixOf returns nil if the file at path begins with the entry's bytes.
func (e Entry) checkPrefixOf(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	h := sha256.New()
	if _, err := io.Copy(h, io.LimitReader(f, e.Bytes)); err != nil {
		return err
	}
	if hex.EncodeToString(h.Sum(nil)) != e.SHA256 {
		return fmt.Errorf("%s has changed since it was saved: check the disk, and read what is left with kafka-dump-log.sh", path)
	}
	return nil
}
