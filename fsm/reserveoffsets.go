package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A log that has lost its end must not give the lost offsets to new records, because consumers may have passed them. But many
// applications wait for the record before the log end offset, so the log must not end in a gap either. The offsets are therefore only
// reserved, and the gap is appended together with the partition's next batch.
//
// A marker does not bring the gap. It takes the next offset of the log, because a consumer that skips a marker misses no record.

const (
	// ReservedOffsetsLevel is the feature level from which partitions reserve offsets.
	ReservedOffsetsLevel = 15

	reservedStateVersion = placesStateVersion + ReservedOffsetsLevel
	reservedEndFlag      = 32

	// MaxReservedOffsets bounds a gap, and so the items that one command appends to a partition.
	MaxReservedOffsets = 1 << 36
)

// ReserveOffsets keeps new records from getting some offsets. It never lowers a reservation, so it can be repeated. It is written at any
// feature level, but only by a node that is the only member: in a recovery, or after the Open of a topic that is adopted again.
type ReserveOffsets struct {
	Reservations []Reservation `json:"reservations"`
}

// Reservation is the part of a ReserveOffsets for one partition.
type Reservation struct {
	TP TP `json:"tp"`
	// From is the log end offset that the proposer saw. A Lookback needs it, because it knows only the distances between offsets.
	From int64 `json:"from"`
	// To is the offset of the partition's next batch.
	To int64 `json:"to"`
}

// newReservation reserves the offsets that follow a log's end, but no more than MaxReservedOffsets.
func newReservation(tp TP, end, offsets int64) Reservation {
	return Reservation{TP: tp, From: end, To: end + min(offsets, MaxReservedOffsets)}
}

// FirstNewOffset returns the offset that the partition's next batch gets.
func (p *Partition) FirstNewOffset() int64 { return max(p.NextOffset, p.ReservedEnd) }

// reserveOffsets ignores partitions that are not open. The result lists those that have reserved offsets afterwards.
func (g *Group) reserveOffsets(a *ReserveOffsets) (r Result) {
	for _, res := range a.Reservations {
		if p := g.Partitions[res.TP]; p != nil && !mayReserve(p.NextOffset, res.To) {
			return rejected(kerr.InvalidRequest.Code, "partition %s cannot reserve the offsets from %d to %d", res.TP, p.NextOffset, res.To)
		}
	}

	for _, res := range a.Reservations {
		p := g.Partitions[res.TP]
		if p == nil || res.To <= p.NextOffset {
			continue
		}
		p.ReservedEnd = max(p.ReservedEnd, res.To)
		p.GapLength = 0
		g.noteGap(p.TP.Topic)
		g.derived.changed.Note(p.TP)
		r.Partitions = append(r.Partitions, p.TP)
	}
	return r
}

// mayReserve reports whether a log that ends at end may have that Partition.ReservedEnd.
func mayReserve(end, reservedEnd int64) bool {
	return reservedEnd >= 0 && reservedEnd < 1<<62 && reservedEnd-end <= MaxReservedOffsets
}

// appendGap appends the fillers that must precede the partition's next batch, if any.
func (g gains) appendGap(p *Partition) {
	if p.NextOffset < p.ReservedEnd {
		p.GapLength = p.ReservedEnd - p.NextOffset
	}
	for p.NextOffset < p.ReservedEnd {
		g.append(p, p.End().PlaceGap(p.TP.Topic, p.ReservedEnd-p.NextOffset))
	}
}

// truncateGap reserves again what a truncation has removed of a gap.
func (p *Partition) truncateGap() {
	if p.NextOffset < p.ReservedEnd {
		p.ReservedEnd = min(p.ReservedEnd, p.NextOffset+MaxReservedOffsets)
		p.GapLength = 0
	}
}

// hasReservations reports whether the group's state names a reserved offset.
func (g *Group) hasReservations() bool {
	for _, p := range g.Partitions {
		if p.ReservedEnd > 0 {
			return true
		}
	}
	for _, o := range g.Topics {
		if o.Adopted.reservesOffsets() {
			return true
		}
	}
	return false
}

// reservesOffsets reports whether the topic needs ReservedOffsetsLevel. a may be nil.
func (a *Adopted) reservesOffsets() bool {
	return a != nil && slices.ContainsFunc(a.Partitions, func(p AdoptedPartition) bool { return p.ReservedEnd > 0 })
}

// reservedEnd reads Partition.ReservedEnd and Partition.GapLength.
func (r *stateReader) reservedEnd(p *Partition) {
	p.ReservedEnd = r.Int62("end of the reserved offsets")
	p.GapLength = int64(r.Number("length of the gap", uint64(p.ReservedEnd)))
	if p.ReservedEnd == 0 || !mayReserve(p.NextOffset, p.ReservedEnd) {
		r.Fail("%s ends at %d, and has reserved the offsets below %d", p.TP, p.NextOffset, p.ReservedEnd)
	}
}
