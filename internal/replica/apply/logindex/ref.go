package logindex

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"reflect"

	"lockstep/fsm"
	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Log is the Raft log, as in apply.Log.
type Log interface {
	Entry(index uint64) ([]byte, error)
	EntryPart(index uint64, at int, into []byte) bool
}

// Ref is a committed item without its Batch, together with the position of the batch in the Raft log.
type Ref struct {
	fsm.Item
	at      int              // of the batch in its entry; 0: the state machine made it
	headSum uint32           // of the batch's header, which has the checksum of the rest
	parts   []fsm.PartResult // of a merged batch that was rebuilt without some of its parts
}

func newRef(entry []byte, it *fsm.Item, parts []fsm.PartResult) Ref {
	r := Ref{Item: *it, at: offsetIn(entry, it.Batch), headSum: headSum(it.Batch), parts: parts}
	r.Batch = nil
	return r
}

// offsetIn returns where part begins in whole, 0 if it is not a slice of it.
func offsetIn(whole, part []byte) int {
	at := reflect.ValueOf(&part[0]).Pointer() - reflect.ValueOf(&whole[0]).Pointer()
	if at >= uintptr(len(whole)) {
		return 0
	}
	return int(at)
}

func headSum(b kafkawire.Batch) uint32 {
	return crc32.Checksum(b[:kafkawire.BatchHeaderLen], castagnoli)
}

// Read returns the item with its batch, which shares no memory with the log.
func (r *Ref) Read(log Log) (it fsm.Item, err error) {
	it = r.Item
	if r.Kind == partlog.Marker {
		it.Batch = partlog.Position{}.NewMarker(r.Writer(), r.Outcome).Batch
		return it, nil
	}

	if gap := r.gapFiller(); gap != nil {
		it.Batch = gap
		return it, nil
	}

	if r.at > 0 {
		it.Batch = make([]byte, r.Length)
		if log.EntryPart(r.Command.Index, r.at, it.Batch) && headSum(it.Batch) == r.headSum && it.Batch.ChecksumOK() {
			return it, nil
		}
	}

	it.Batch, err = r.fromWholeEntry(log)
	return it, err
}

// gapFiller returns the item's batch if it is a filler of a gap, and otherwise nil.
func (r *Ref) gapFiller() kafkawire.Batch {
	if r.at > 0 {
		return nil
	}
	gap := partlog.GapFiller(r.Count)
	if gap == nil || headSum(gap) != r.headSum {
		return nil
	}
	return gap
}

// fromWholeEntry reads and checks the whole entry, so that the log can tell a trimmed entry from a damaged one.
func (r *Ref) fromWholeEntry(log Log) (kafkawire.Batch, error) {
	entry, err := log.Entry(r.Command.Index)
	switch {
	case err != nil:
		return nil, err
	case r.at == 0:
		return fsm.RebuiltBatch(entry, r.Command.Nth, r.parts)
	case r.at+r.Length > len(entry) || headSum(entry[r.at:]) != r.headSum:
		return nil, fmt.Errorf("the batch of %s at offset %d is not in the entry: %w", r.TP, r.Base, fsm.ErrCorruptEntry)
	}
	return bytes.Clone(entry[r.at : r.at+r.Length]), nil
}

// appendTo encodes all but the partition. Only the process that wrote it reads it.
func (r *Ref) appendTo(b []byte) []byte {
	b = codec.AppendNumbers(b, int64(r.Command.Index), int64(r.Command.Nth), int64(r.at), int64(r.Length),
		int64(r.Kind), int64(r.Outcome), r.Base, int64(r.Count), r.End()-r.StableAfter,
		r.Producer, int64(r.Epoch), int64(r.Sequence), int64(r.NextBefore.Epoch), int64(r.NextBefore.Sequence))
	b = append(b, codec.Flag(r.NextBefore.Known))
	b = binary.LittleEndian.AppendUint32(b, r.CRC)
	b = binary.LittleEndian.AppendUint32(b, r.headSum)
	b = binary.LittleEndian.AppendUint64(b, r.HashBefore)

	b = codec.AppendNumbers(b, int64(len(r.parts)))
	for _, p := range r.parts {
		b = codec.AppendNumbers(b, int64(p.Verdict))
	}
	return b
}

func readRef(in *codec.Reader) (r Ref) {
	number := func(what string) int64 { return int64(in.Number(what, math.MaxUint64)) }

	r.Command = fsm.LogPosition{Index: uint64(number("entry")), Nth: int(in.Int31("command"))}
	r.at = int(in.Int31("position"))
	r.Length = int(in.Int31("length"))
	r.Kind = partlog.Kind(in.Number("kind", uint64(partlog.Kinds-1)))
	r.Outcome = partlog.ReadOutcome(in)
	r.Base = number("offset")
	r.Count = int32(number("count"))
	r.StableAfter = r.End() - number("unstable offsets")
	r.Producer = number("producer")
	r.Epoch = int16(number("epoch"))
	r.Sequence = int32(number("sequence"))
	r.NextBefore.Epoch = int16(number("applier's epoch"))
	r.NextBefore.Sequence = int32(number("applier's sequence"))
	r.NextBefore.Known = in.Flag("applier's sequence is known")
	r.CRC = in.Uint32("checksum")
	r.headSum = in.Uint32("header's checksum")
	r.HashBefore = in.Uint64("hash")

	for range in.Each("parts", 1) {
		r.parts = append(r.parts, fsm.PartResult{Verdict: fsm.Verdict(number("verdict"))})
	}
	return r
}

// readRefs decodes the Refs of a block that belong to entries after an index.
func readRefs(block []byte, tp fsm.TP, after uint64) (refs []Ref, err error) {
	in := &codec.Reader{Rest: block}
	for len(in.Rest) > 0 {
		r := readRef(in)
		if in.Err != nil {
			return nil, in.Err
		}

		if r.Command.Index > after {
			r.TP = tp
			refs = append(refs, r)
		}
	}
	return refs, nil
}
