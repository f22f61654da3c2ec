package verify

import (
	"fmt"
	"strings"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

// survivor is a record that compaction has kept.
type survivor struct {
	offset int64
	hash   uint64
}

// reading is a compacted log, read record by record in parallel with the others.
type reading struct {
	*log
	records []survivor // the unread records of the last line
	more    bool       // the next line belongs to the same batch
	batches int64
}

// survivors compares the records that compaction has kept. If two brokers have a record at the same offset, it must be the same
// one. Batches cannot be compared: each broker compacts at its own time, and a replica that was copied from a peer is batched
// differently.
func (p *Partition) survivors(logs []*log) error {
	var all []*reading
	for _, l := range logs {
		r := &reading{log: l}
		if err := r.seek(p, p.Start); err != nil {
			return err
		}
		all = append(all, r)
	}
	var chain partlog.Position
	for next := p.Start; p.run.differences == 0; {
		at := lowestRecord(all, p.End)
		if at == nil {
			p.noGap(next, p.End)
			break
		}
		p.noGap(next, at.offset)
		next = at.offset + 1
		chain = chain.Advance(partlog.Item{Base: at.offset, CRC: uint32(at.hash ^ at.hash>>32)})
		p.sameRecord(all, at)
		p.run.reached(at.offset + 1)
		for _, r := range all {
			if err := r.seek(p, at.offset+1); err != nil {
				return err
			}
		}
	}
	p.Digest = fmt.Sprintf("%016x", chain.Hash)
	p.noteTolerated()
	for _, r := range all {
		p.Batches = max(p.Batches, r.batches)
	}
	return nil
}

// sameRecord compares the logs at one offset. A replica may lack the record only if it was compacted or aborted.
func (p *Partition) sameRecord(all []*reading, at *survivor) {
	var here []*log
	for _, r := range all {
		if !r.has(at.offset) {
			continue
		}
		here = append(here, r.log)
		if r.records[0].hash != at.hash {
			p.differ(at.offset, "%s", describeRecords(all, at.offset))
			return
		}
	}
	if p.run.gaps.lost.Cover(at.offset, at.offset+1) && at.offset >= p.run.start {
		p.differ(at.offset, "its loss was accepted, but %s", describeRecords(all, at.offset))
		return
	}
	if len(here) < len(all) && here[0].cur.TxnStatus != broker.Aborted && !p.run.gaps.tolerateMissing(all) {
		p.differ(at.offset, "%s", describeRecords(all, at.offset))
		return
	}
	p.compareTxnStatus(at.offset, here)
}

// has reports whether the next record has this offset.
func (r *reading) has(offset int64) bool { return len(r.records) > 0 && r.records[0].offset == offset }

// seek moves to the next record at or above an offset.
func (r *reading) seek(p *Partition, from int64) error {
	for {
		for len(r.records) > 0 && r.records[0].offset < from {
			r.records = r.records[1:]
		}
		if len(r.records) > 0 {
			return nil
		}
		if err := r.line(p); err != nil || r.cur == nil {
			return err
		}
		err := r.cur.EachRecord(func(offset int64, hash uint64) {
			r.records = append(r.records, survivor{offset, hash})
		})
		if err != nil {
			return fmt.Errorf("node %d at offset %d: %w", r.node, r.cur.Base, err)
		}
	}
}

// line reads the next line of the digest: a batch, or further records of one.
func (r *reading) line(p *Partition) error {
	if r.more {
		r.next = r.cur.Base
	}
	if err := r.step(p); err != nil || r.cur == nil {
		return err
	}
	r.more = r.cur.More
	if !r.more {
		r.batches++
	}
	return nil
}

// lowestRecord returns the next record of any log, or nil after the overlap.
func lowestRecord(all []*reading, end int64) *survivor {
	var at *survivor
	for _, r := range all {
		if len(r.records) > 0 && r.records[0].offset < end && (at == nil || r.records[0].offset < at.offset) {
			s := r.records[0]
			at = &s
		}
	}
	return at
}

// describeRecords returns what each log has at an offset.
func describeRecords(all []*reading, offset int64) string {
	var out []string
	for _, r := range all {
		if r.has(offset) {
			out = append(out, fmt.Sprintf("node %d has a record with hash %016x", r.node, r.records[0].hash))
		} else {
			out = append(out, fmt.Sprintf("node %d has none", r.node))
		}
	}
	return strings.Join(out, "; ")
}
