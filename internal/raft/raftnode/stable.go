package raftnode

import (
	"encoding/binary"

	boltstore "github.com/hashicorp/raft-boltdb/v2"

	"lockstep/internal/raft/raftnode/ballot"
	"lockstep/internal/sys/boltfile"
)

// stableBucket is the bucket of raft-boltdb's stable store, with which older builds read the file.
const stableBucket = "conf"

// stableStore is a raft.StableStore with a checksum.
type stableStore struct{ *boltfile.File }

func (s stableStore) Set(key, value []byte) error {
	return s.Update(func(tx *boltfile.Tx) error {
		for key, value := range ballot.Fields(key, value) {
			if err := tx.Put(stableBucket, []byte(key), value); err != nil {
				return err
			}
		}
		return nil
	})
}

// Get returns ErrKeyNotFound for an unset key, because Raft matches on that error's text.
func (s stableStore) Get(key []byte) ([]byte, error) {
	value, err := s.File.Get(stableBucket, key)
	if err == nil && value == nil {
		err = boltstore.ErrKeyNotFound
	}
	return value, err
}

func (s stableStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

func (s stableStore) GetUint64(key []byte) (value uint64, err error) {
	raw, err := s.Get(key)
	if err == nil {
		_, err = binary.Decode(raw, binary.BigEndian, &value)
	}
	return value, err
}
