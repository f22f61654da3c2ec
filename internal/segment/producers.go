package segment

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"

	"lockstep/kafkawire"
)

// producer is an entry of a producer snapshot, with the fields of Kafka's ProducerSnapshot.json. -1 means none.
type producer struct {
	ID               int64
	Epoch            int16
	LastSequence     int32
	LastOffset       int64
	OffsetDelta      int32
	Timestamp        int64
	CoordinatorEpoch int32
	TxnFirstOffset   int64
}

// abortedTxn is an entry of a transaction index, with the fields of Kafka's AbortedTxn.
type abortedTxn struct {
	Version                             int16
	Producer, First, Last, StableOffset int64
}

// A snapshot is a version, the CRC-32C of the rest, the number of entries, and the entries.
const (
	snapshotVersion   = 1
	snapshotCRCAt     = 2
	snapshotCountAt   = 6
	snapshotEntriesAt = 10
)

// producers tracks the producer state of a log, as Kafka's ProducerStateManager does on a follower.
type producers struct {
	byID     map[int64]producer
	openTxns map[int64]int64 // the first offset of each open transaction, so that an abort need not scan all producers
}

func newProducers() producers {
	return producers{byID: make(map[int64]producer), openTxns: make(map[int64]int64)}
}

// add applies a batch, and returns the transaction that it aborts, if any. After an error the state is unchanged.
func (ps producers) add(header kafkawire.Batch, body []byte) (*abortedTxn, error) {
	if header.ProducerID() < 0 || header.IsControl() && header.Count() == 0 {
		return nil, nil
	}

	p, known := ps.byID[header.ProducerID()]
	if !known {
		p = producer{ID: header.ProducerID(), CoordinatorEpoch: -1, TxnFirstOffset: -1}
	}
	if !known || p.Epoch != header.ProducerEpoch() {
		p.Epoch = header.ProducerEpoch()
		p.LastSequence = -1
		p.LastOffset = -1
		p.OffsetDelta = 0
	}
	p.Timestamp = header.MaxTimestamp()

	switch {
	case header.IsControl():
		return ps.applyMarker(p, header, body)
	case p.TxnFirstOffset >= 0 && !header.IsTransactional():
		// A broker that found such a batch during log recovery would not start.
		return nil, invalid(header, "is outside its producer's open transaction")
	case p.TxnFirstOffset < 0 && header.IsTransactional():
		p.TxnFirstOffset = header.BaseOffset()
	}

	p.LastSequence = -1
	p.LastOffset = LastOffset(header)
	p.OffsetDelta = header.LastOffsetDelta()
	if header.BaseSequence() >= 0 {
		p.LastSequence = (header.BaseSequence() + header.LastOffsetDelta()) & math.MaxInt32
	}
	ps.set(p)
	return nil, nil
}

func (ps producers) applyMarker(p producer, header kafkawire.Batch, body []byte) (*abortedTxn, error) {
	commit, coordinatorEpoch, err := readMarker(header, body)
	if err != nil {
		return nil, err
	}

	first := p.TxnFirstOffset
	p.TxnFirstOffset = -1
	p.CoordinatorEpoch = coordinatorEpoch
	ps.set(p)
	if commit || first < 0 {
		return nil, nil
	}

	last := header.BaseOffset()
	return &abortedTxn{Producer: p.ID, First: first, Last: last, StableOffset: ps.stableOffset(last + 1)}, nil
}

func (ps producers) set(p producer) {
	ps.byID[p.ID] = p
	if p.TxnFirstOffset >= 0 {
		ps.openTxns[p.ID] = p.TxnFirstOffset
	} else {
		delete(ps.openTxns, p.ID)
	}
}

func (ps producers) stableOffset(end int64) int64 {
	for _, first := range ps.openTxns {
		end = min(end, first)
	}
	return end
}

func (ps producers) snapshot() []byte {
	raw := make([]byte, snapshotEntriesAt)
	for _, id := range slices.Sorted(maps.Keys(ps.byID)) {
		raw = appendFields(raw, ps.byID[id])
	}

	binary.BigEndian.PutUint16(raw, snapshotVersion)
	binary.BigEndian.PutUint32(raw[snapshotCountAt:], uint32(len(ps.byID)))
	binary.BigEndian.PutUint32(raw[snapshotCRCAt:], crc32.Checksum(raw[snapshotCountAt:], castagnoli))
	return raw
}

func decodeSnapshot(raw []byte) (producers, error) {
	if len(raw) < snapshotEntriesAt || binary.BigEndian.Uint16(raw) != snapshotVersion {
		return producers{}, fmt.Errorf("%w: no producer snapshot of version %d", ErrInvalid, snapshotVersion)
	}

	count := int64(binary.BigEndian.Uint32(raw[snapshotCountAt:]))
	sizeMatches := int64(len(raw)) == snapshotEntriesAt+count*int64(binary.Size(producer{}))
	if !sizeMatches || binary.BigEndian.Uint32(raw[snapshotCRCAt:]) != crc32.Checksum(raw[snapshotCountAt:], castagnoli) {
		return producers{}, fmt.Errorf("%w: a damaged producer snapshot", ErrInvalid)
	}

	entries := make([]producer, count)
	_, err := binary.Decode(raw[snapshotEntriesAt:], binary.BigEndian, entries)
	ps := newProducers()
	for _, p := range entries {
		ps.set(p)
	}
	return ps, err
}

// appendFields appends a struct of integers.
func appendFields(dst []byte, fields any) []byte {
	dst, _ = binary.Append(dst, binary.BigEndian, fields) // fails only for types without a fixed size
	return dst
}
