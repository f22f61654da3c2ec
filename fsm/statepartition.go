package fsm

import (
	"encoding/binary"
	"math"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
)

// The encoding of a partition. Many numbers are written as the difference from a similar
// one.
//
//	topic, partition, name
//	next offset, sequence, 8 bytes hash, log start, epoch, epoch start
//	doublings and bytes of the hash points' spacing, Raft index of the last truncation
//	last batch: count; if not 0: base, 4 bytes CRC, sequence, epoch
//	count of hash points; each: offset minus the last one's, 8 bytes hash, sequence
//	flags: 1 if a producer was forgotten; 2 if producers have expired (from version 8 on),
//	  followed by their highest id plus 1; 8 if there are late starts (from version 9 on),
//	  followed by their count, and each one's producer and sequence; 16 if it knows
//	  transactions (from version 11 on), which follow: see statetransactions.go; 32 if it has
//	  reserved offsets (from version 19 on), followed by their end and the length of the appended gap
//	count of producers, the most recent first; each:
//	  id, epoch, last sequence, clock minus last use, highest dropped offset plus 1
//	  count of kept batches, the newest first; each:
//	    offsets between its end and the next batch (or the log end), count
//
// The sequences of the kept batches follow from the producer's last sequence.

// The smallest encodings in bytes, by which counts are checked before memory is allocated.
const (
	minPartitionSize = 24
	minHashPointSize = 10
	minProducerSize  = 6
)

func (p *Partition) appendTo(b []byte, nowMs int64) []byte {
	b = codec.AppendNumbers(b, int64(p.TP.Topic), int64(uint32(p.TP.Partition)))
	b = codec.AppendBytes(b, []byte(p.Name))
	b = codec.AppendNumbers(b, p.NextOffset, int64(p.Sequence))
	b = binary.LittleEndian.AppendUint64(b, p.Hash)
	b = codec.AppendNumbers(b, p.LogStart, int64(p.Epoch), p.EpochStart, int64(p.spacing.doublings), p.spacing.bytesSince, int64(p.truncateIndex))
	l := &p.LastBatch
	b = codec.AppendNumbers(b, int64(l.Count))
	if l.Count > 0 {
		b = codec.AppendNumbers(b, l.Base)
		b = binary.LittleEndian.AppendUint32(b, l.CRC)
		b = codec.AppendNumbers(b, int64(l.Sequence), int64(l.Epoch))
	}
	b = codec.AppendNumbers(b, int64(len(p.HashPoints)))
	before := int64(0)
	for _, c := range p.HashPoints {
		b = codec.AppendNumbers(b, c.Offset-before)
		b = binary.LittleEndian.AppendUint64(b, c.Hash)
		b = codec.AppendNumbers(b, int64(c.Sequence))
		before = c.Offset
	}
	flags := codec.Flag(p.forgotProducers) | codec.Flag(p.expiredBelow > 0)<<1 | codec.Flag(len(p.lateStarts) > 0)*lateStartsFlag | codec.Flag(p.transactions.any())*transactionsFlag
	flags |= codec.Flag(p.ReservedEnd > 0) * reservedEndFlag
	b = append(b, flags)
	if p.expiredBelow > 0 {
		b = binary.AppendUvarint(b, p.expiredBelow)
	}
	b = p.appendTransactions(p.appendLateStarts(b))
	if p.ReservedEnd > 0 {
		b = codec.AppendNumbers(b, p.ReservedEnd, p.GapLength)
	}
	b = codec.AppendNumbers(b, int64(p.producers.len()))
	for pr := range p.producers.newestFirst() {
		b = pr.appendTo(b, p.NextOffset, nowMs)
	}
	return b
}

func (pr *producer) appendTo(b []byte, end, nowMs int64) []byte {
	b = codec.AppendNumbers(b, pr.id, int64(pr.epoch), int64(pr.lastSeq), nowMs-pr.usedMs, pr.maxDropped+1, int64(pr.kept))
	for i := pr.kept - 1; i >= 0; i-- {
		b = codec.AppendNumbers(b, end-pr.offsets[i]-int64(pr.counts[i]), int64(pr.counts[i]))
		end = pr.offsets[i]
	}
	return b
}

// partition reads what Partition.appendTo wrote.
func (r *stateReader) partition(nowMs int64, protectsProducers bool) *Partition {
	tp := TP{Topic: r.Number("topic id", math.MaxUint64), Partition: int32(uint32(r.Number("partition", math.MaxUint32)))}
	p := newPartition(tp, r.String("topic name"), 0)
	p.NextOffset = r.Int62("next offset")
	p.Sequence = r.Int31("sequence")
	p.Hash = r.Uint64("hash")
	p.LogStart = int64(r.Number("log start", uint64(p.NextOffset)))
	p.Epoch = r.Int15("epoch")
	p.EpochStart = int64(r.Number("epoch start", uint64(p.NextOffset)))
	p.spacing.doublings = byte(r.Number("doublings", maxDoublings))
	p.spacing.bytesSince = r.Int62("bytes since the last hash point")
	p.truncateIndex = r.Number("last truncation", math.MaxUint64)
	if l := &p.LastBatch; r.lastBatch(l) && l.End() != p.NextOffset {
		r.Fail("last batch of %s ends at %d, the log at %d", tp, l.End(), p.NextOffset)
	}
	before := int64(0)
	n := r.Count("hash points", minHashPointSize)
	if n > MaxHashPoints {
		r.Fail("%s has %d hash points", tp, n)
	}
	for i := 0; i < n && r.Err == nil; i++ {
		before += int64(r.Number("hash point", uint64(p.NextOffset-before)))
		c := partlog.HashPoint{Offset: before, Hash: r.Uint64("hash of a hash point"), Sequence: r.Int31("sequence of a hash point")}
		if i > 0 && p.HashPoints[i-1].Offset == before {
			r.Fail("%s has two hash points at %d", tp, before)
		}
		p.HashPoints = append(p.HashPoints, c)
	}
	p.producers.protected = protectsProducers
	r.producers(p, nowMs)
	return p
}

func (r *stateReader) lastBatch(l *partlog.Header) bool {
	l.Count = r.Int31("last batch")
	if l.Count == 0 {
		return false
	}
	l.Base = r.Int62("base of the last batch")
	l.CRC = r.Uint32("CRC of the last batch")
	l.Sequence = r.Int31("sequence of the last batch")
	l.Epoch = r.Int15("epoch of the last batch")
	return r.Err == nil
}

func (r *stateReader) producers(p *Partition, nowMs int64) {
	flags := r.Number("forgotten producers", 3|lateStartsFlag|transactionsFlag|reservedEndFlag)
	if flags&4 != 0 {
		r.Fail("%s has unknown flags", p.TP)
	}
	p.forgotProducers = flags&1 != 0
	if flags&2 != 0 {
		p.expiredBelow = r.Number("expired producers", 1<<63)
		if p.expiredBelow == 0 {
			r.Fail("%s has expired producers without an id", p.TP)
		}
	}
	if flags&lateStartsFlag != 0 {
		r.lateStarts(p)
	}
	if flags&transactionsFlag != 0 {
		r.transactions(p)
	}
	if flags&reservedEndFlag != 0 {
		r.reservedEnd(p)
	}
	n := r.Count("producers", minProducerSize)
	if n > MaxProducers && !p.producers.protected {
		r.Fail("%s has %d producers", p.TP, n)
	}
	p.producers.rows = make([]producerRow, 0, min(n, MaxProducers))
	for i := 0; i < n && r.Err == nil; i++ {
		pr := producer{id: r.Int63("producer id"), epoch: r.Int15("producer epoch"), lastSeq: r.Int31("last sequence")}
		pr.usedMs = nowMs - int64(r.Number("age of a producer", uint64(nowMs)))
		pr.maxDropped = int64(r.Number("batches of a producer", uint64(p.NextOffset))) - 1
		r.kept(&pr, p.NextOffset)
		if p.KnowsProducer(pr.id) {
			r.Fail("%s has producer %d twice", p.TP, pr.id)
			return
		}
		p.producers.addOldest(pr)
	}
}

// kept reads a producer's batches, the newest first, from the log end down.
func (r *stateReader) kept(pr *producer, end int64) {
	n := int(r.Number("kept batches", keptBatches))
	if n == 0 || r.Err != nil {
		return
	}
	pr.kept = int8(n)
	for i := n - 1; i >= 0; i-- {
		end -= int64(r.Number("place of a kept batch", uint64(end)))
		pr.counts[i] = int32(r.Number("size of a kept batch", min(uint64(end), math.MaxInt32)))
		if pr.counts[i] == 0 {
			r.Fail("a kept batch of producer %d is empty", pr.id)
			return
		}
		end -= int64(pr.counts[i])
		pr.offsets[i] = end
	}
	if pr.maxDropped >= end {
		r.Fail("producer %d has kept batches below %d", pr.id, pr.maxDropped)
	}
}
