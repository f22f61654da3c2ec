package foreigntopics

import (
	"encoding/binary"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// scannedLog is what a Prescan keeps of a partition. It is never modified.
type scannedLog struct {
	trail
	Compacted    bool                `json:"compacted,omitempty"`
	LeaderEpoch  int32               `json:"leader_epoch"` // when the scan began
	HashPoints   []partlog.HashPoint `json:"hash_points,omitempty"`
	Spacing      int64               `json:"spacing"`
	Senders      []fsm.AdoptedBatch  `json:"senders,omitempty"` // by ascending offset
	LastProducer int64               `json:"last_producer,omitempty"`
	GapsEnd      int64               `json:"gaps_end,omitempty"`
}

// trail is the state that a scan records only so that a later scan can continue it.
type trail struct {
	From  int64  `json:"from"`  // the log start at the first scan, where the hash and the counts begin
	Marks []mark `json:"marks"` // the last one is at the last batch
	// The ends of the last batches that count for Content.Transactions and Content.LogAppendTime. They may expire.
	TransactionsEnd int64 `json:"transactions_end,omitempty"`
	AppendTimeEnd   int64 `json:"append_time_end,omitempty"`
	// SizeFits says that the size on disk, as the broker reported it, covered the batches.
	SizeFits bool `json:"size_fits,omitempty"`
}

// mark identifies a batch at which a scan can continue.
type mark struct {
	Base  int64  `json:"base"`
	Last  int64  `json:"last"`
	CRC   uint32 `json:"crc"`
	Epoch int32  `json:"epoch"`

	// The scan's state before the batch.
	Hash       uint64 `json:"hash"`
	SincePoint int64  `json:"since_point"`
	Bytes      int64  `json:"bytes"`
	Batches    int64  `json:"batches"`
	Records    int64  `json:"records"`
}

func (m mark) is(b kafkawire.Batch) bool {
	return b.BaseOffset() == m.Base && b.CRC() == m.CRC && epochOf(b) == m.Epoch
}

// epochOf returns the leader epoch in which a batch was appended. It follows the base offset and the length.
func epochOf(b kafkawire.Batch) int32 { return int32(binary.BigEndian.Uint32(b[12:])) }

// markBytes is the minimum distance between marks, except for the last mark.
const markBytes = 256 << 10

// addMark adds a mark for the next batch. Marks become sparser with their distance from the log end. This keeps them few, and
// after a truncation a scan rereads about as much as was lost.
func (s *partitionScan) addMark(b kafkawire.Batch) {
	marks := s.trail.Marks
	if n := len(marks); n > 1 && marks[n-1].Bytes-marks[n-2].Bytes < markBytes {
		marks = marks[:n-1]
	} else {
		for i := n - 2; i > 0; i-- {
			if marks[i+1].Bytes-marks[i-1].Bytes <= s.total-marks[i+1].Bytes {
				marks = slices.Delete(marks, i, i+1)
			}
		}
	}

	s.trail.Marks = append(marks, mark{Base: b.BaseOffset(), Last: partlog.LastOffset(b), CRC: b.CRC(), Epoch: epochOf(b),
		Hash: s.p.Hash, SincePoint: s.bytes, Bytes: s.total, Batches: s.batches, Records: s.records})
}

// scanned returns what is kept of a scan that has ended.
func (s *partitionScan) scanned(epoch int32) *scannedLog {
	return &scannedLog{trail: s.trail, Compacted: s.compacted, LeaderEpoch: epoch, HashPoints: s.p.HashPoints, Spacing: s.spacing,
		Senders: s.senders.all(), LastProducer: s.senders.highest, GapsEnd: s.p.GapsEnd}
}

// rewindTo puts a new scan into the state that an earlier one had before its mark i. If the log start has moved, the hash still
// begins at the old one, as in any partition after retention.
func (s *partitionScan) rewindTo(l *scannedLog, i int) {
	m := l.Marks[i]
	s.trail = l.trail
	s.trail.Marks = slices.Clone(l.Marks[:i])
	s.pos = m.Base
	s.p.Hash = m.Hash
	s.p.GapsEnd = min(l.GapsEnd, m.Base)
	s.bytes = m.SincePoint
	s.spacing = l.Spacing
	s.total = m.Bytes
	s.batches = m.Batches
	s.records = m.Records
	s.transactions = min(l.TransactionsEnd, m.Base) > s.p.Start
	s.logAppendTime = min(l.AppendTimeEnd, m.Base) > s.p.Start

	for _, h := range l.HashPoints {
		if h.Offset >= s.p.Start && h.Offset <= m.Base {
			s.p.HashPoints = append(s.p.HashPoints, h)
		}
	}

	s.senders.highest = l.LastProducer
	for _, b := range l.Senders {
		if b.Offset < m.Base {
			s.senders.add(b)
		}
	}
}

// leastSize returns how many bytes the log must have on disk, unless it is compacted.
func (s *partitionScan) leastSize() int64 {
	for _, m := range s.trail.Marks {
		if m.Last >= s.p.Start {
			return s.total - m.Bytes
		}
	}
	return 0
}

// unexpired scales a count down to the part of the log that retention has not deleted.
func (s *partitionScan) unexpired(count int64) int64 {
	if s.trail.From >= s.p.Start {
		return count
	}
	return int64(float64(count) * float64(s.p.End-s.p.Start) / float64(s.p.End-s.trail.From))
}
