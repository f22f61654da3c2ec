package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/codec"
	"lockstep/kafkawire"
)

// MergeLevel is the feature level with KindAppendMerged. Its body:
//
//	uvarint    topic
//	uvarint    partition
//	uvarint    number of parts
//	18 bytes   for each part: producer id, epoch, sequence and count, as at the end of a batch's header
//	a batch without a producer, with the records of all parts in their order
const MergeLevel = 6

// PartResult is the result for one producer's batch.
type PartResult struct {
	BaseOffset int64 // Appended, Duplicate
	Code       int16 // Rejected
	Verdict    Verdict
}

// MergedCommand encodes one append of the producer batches that a kafkawire.Plan selected. It builds the body at the end of mem
// and returns the extended buffer, which the caller must not modify until EncodeEntry has copied it.
func MergedCommand(mem []byte, tp TP, parts []*kafkawire.Part) (Command, []byte, error) {
	body := binary.AppendUvarint(tp.AppendTo(mem), uint64(len(parts)))
	for _, p := range parts {
		body = p.Batch.AppendSender(body)
	}
	body, err := kafkawire.AppendMerged(body, parts)
	if err != nil {
		return Command{}, mem, err
	}
	return Command{Kind: KindAppendMerged, Body: slices.Clip(body[len(mem):])}, body, nil
}

// mergedArgs is a decoded KindAppendMerged. Its slices alias the Raft entry.
type mergedArgs struct {
	tp      TP
	senders []byte
	batch   kafkawire.Batch
}

func (a *mergedArgs) parts() int { return len(a.senders) / kafkawire.SenderLen }

func (a *mergedArgs) sender(i int) kafkawire.Sender {
	return kafkawire.ReadSender(a.senders[i*kafkawire.SenderLen:])
}

// decodeMerged checks all that the state machine's arithmetic relies on. It reads no record.
func decodeMerged(body []byte) (any, error) {
	tp, body, err := decodeTP(body)
	if err != nil {
		return nil, fmt.Errorf("merged append: %w", err)
	}
	parts, n := codec.Uvarint(body)
	if n <= 0 || parts > uint64(len(body)-n)/kafkawire.SenderLen {
		return nil, fmt.Errorf("merged append to %s: number of parts: %w", tp, ErrCorruptEntry)
	}
	end := n + int(parts)*kafkawire.SenderLen
	batch, rest, err := kafkawire.ParseBatch(body[end:])
	if err != nil || len(rest) != 0 || !batch.IsMerged() {
		return nil, fmt.Errorf("merged append to %s: batch of %d bytes: %w", tp, len(body)-end, ErrCorruptEntry)
	}
	a := &mergedArgs{tp, body[n:end], batch}
	records := int64(0)
	for i := range a.parts() {
		count := a.sender(i).Count
		if count < 1 {
			return nil, fmt.Errorf("merged append to %s: part %d is empty: %w", tp, i, ErrCorruptEntry)
		}
		records += int64(count)
	}
	if records != int64(batch.Count()) {
		return nil, fmt.Errorf("merged append to %s: %d records in the parts, %d in the batch: %w", tp, records, batch.Count(), ErrCorruptEntry)
	}
	return a, nil
}

// appendMerged checks each part as if it had come alone. Usually all are new, and the merged batch is appended as it is.
// Otherwise it is rebuilt without the duplicates and rejected parts.
func (g *Group) appendMerged(a *mergedArgs, log gains) Result {
	p, ok := g.Partitions[a.tp]
	if !ok {
		return g.notOpen(a.tp)
	}
	r := Result{TP: a.tp, BaseOffset: p.FirstNewOffset(), LogStart: p.LogStart, PartCount: int32(a.parts())}
	rules := g.rules(a.tp, 0)
	for i := range a.parts() {
		s := a.sender(i)
		part := p.judgeBy(rules, s, r.EndOffset(), g.ClockMs)
		if part.Verdict == Appended {
			r.Count += s.Count
		} else if r.Parts == nil {
			r.Parts = a.appendedBefore(i, r.BaseOffset)
		}
		if r.Parts != nil {
			r.Parts = append(r.Parts, part)
		}
	}
	if r.Count == 0 {
		return r
	}
	batch, err := a.appended(r.Parts)
	if err != nil { // only a faulty leader proposes such a batch
		p.truncateProducers(p.NextOffset)
		r = rejected(kerr.CorruptMessage.Code, "the leader damaged the batch when it merged it; send it again")
		r.TP = a.tp
		return r
	}
	r.Verdict = Appended
	log.appendGap(p)
	log.append(p, p.End().Place(a.tp.Topic, batch))
	return r
}

// appendedBefore returns the results of the first n parts, which were all appended.
func (a *mergedArgs) appendedBefore(n int, offset int64) []PartResult {
	parts := make([]PartResult, n, a.parts())
	for i := range parts {
		parts[i] = PartResult{Verdict: Appended, BaseOffset: offset}
		offset += int64(a.sender(i).Count)
	}
	return parts
}

// appended returns the batch with the records of the parts that are appended.
func (a *mergedArgs) appended(parts []PartResult) (kafkawire.Batch, error) {
	if parts == nil {
		return a.batch, nil
	}
	stretches := make([]kafkawire.Stretch, len(parts))
	for i, part := range parts {
		stretches[i] = kafkawire.Stretch{Count: a.sender(i).Count, Keep: part.Verdict == Appended}
	}
	return kafkawire.Keep(a.batch, stretches)
}

// Part returns the result for the nth batch of a KindAppendMerged, or for the only batch of a KindAppend. before is the number of
// records in the preceding parts.
func (r *Result) Part(nth int, before int64) PartResult {
	if r.Parts != nil {
		return r.Parts[nth]
	}
	return PartResult{Verdict: r.Verdict, Code: r.Code, BaseOffset: r.BaseOffset + before}
}
