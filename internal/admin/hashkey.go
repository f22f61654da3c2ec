package admin

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"

	"lockstep/fsm"
)

// Reading digests needs no authentication, and a plain hash or CRC would let anyone test guesses at a record's content. So each
// hash is an HMAC with a secret from the catalog. It includes the position, to hide which records are equal.

// UnknownKey is the key id of a node that has not read its cluster's key yet.
const UnknownKey = "unknown"

var errUnknownKey = errors.New("this node has not read the catalog yet, which has the key of the hashes: see lockstep status")

// The kinds of keyed hashes.
const (
	ofKey byte = iota
	ofChain
	ofBatch
	ofRecord
)

// hashKey is the catalog's key.
type hashKey string

// hashKey returns the key, or errUnknownKey if the local catalog has none yet.
func (s *Server) hashKey() (key hashKey, err error) {
	s.node.Catalog().Read(func(g *fsm.Group) { key = hashKey(g.Catalog.HashKey) })
	if key == "" {
		return "", errUnknownKey
	}
	return key, nil
}

// id identifies the key.
func (k hashKey) id() string {
	return hashText(k.of(fsm.TP{}).sum(ofKey, 0, 0, nil))
}

// of returns the hasher of a partition.
func (k hashKey) of(tp fsm.TP) *hasher {
	return &hasher{mac: hmac.New(sha256.New, []byte(k)), tp: tp}
}

// hasher makes the hashes of one partition. One goroutine uses it.
type hasher struct {
	mac hash.Hash
	tp  fsm.TP
	buf []byte
}

func (h *hasher) sum(what byte, offset int64, value uint64, data []byte) uint64 {
	h.buf = append(h.buf[:0], what)
	for _, v := range [...]uint64{h.tp.Topic, uint64(h.tp.Partition), uint64(offset), value} {
		h.buf = binary.BigEndian.AppendUint64(h.buf, v)
	}
	h.mac.Reset()
	h.mac.Write(h.buf)
	h.mac.Write(data)
	h.buf = h.mac.Sum(h.buf[:0])
	return binary.BigEndian.Uint64(h.buf)
}

// chain returns the published form of a log's running hash.
func (h *hasher) chain(plain uint64) string {
	return hashText(h.sum(ofChain, 0, plain, nil))
}

// batch returns the published form of a batch's CRC.
func (h *hasher) batch(base int64, crc uint32) uint32 {
	return uint32(h.sum(ofBatch, base, uint64(crc), nil))
}

// record hashes the timestamp, key, value and headers of a record.
func (h *hasher) record(offset, timestampMs int64, payload []byte) uint64 {
	return h.sum(ofRecord, offset, uint64(timestampMs), payload)
}
