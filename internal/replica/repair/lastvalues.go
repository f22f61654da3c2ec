package repair

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"

	"lockstep/fsm/partlog"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// Brokers compact at their own times, so their logs differ in overwritten values and in tombstones. They must agree on each
// key's last value. Both logs are subsets of the committed log, so an offset identifies a value. They are compared while they
// grow and are cleaned:
//
//  1. Read both up to their common end E. Remember a key while its newest record is in one log only.
//     Most keys cost no memory.
//  2. Read both again, and note the last record of each remembered key on each side.
//  3. Read on to where the longer log ends now, and forget the keys there. Only records up to there
//     can have made a cleaner remove anything during the reads. The shorter log may stand still for as long
//     as a transaction is open, so it is waited for only if a key would differ otherwise.
//  4. A value that one side has and the other lacks counts if it is still there. A cleaner removes a
//     value before its tombstone, which the reads may have missed.
//
// In a log with transactions only committed records count, and its stable offset is its end. No
// cleaner reads beyond that.
//
// A difference that is found is real. One is missed only if a read passes a value, and takes longer
// than delete.retention.ms to reach its tombstone.

// maxKeys bounds the remembered keys, to about 30 MiB. If more differ, the logs are read once for each slice of the key hash
// space.
const maxKeys = 1 << 19

// fewKeys bounds the remembered keys of a comparison that runs beside others.
const fewKeys = maxKeys / 8

var errManyKeys = errors.New("too many keys differ")

// keyLog is one broker's log of a partition.
type keyLog interface {
	// read returns batches from an offset on, where the log starts, and up to where it is verified. If from is below start,
	// there are no batches.
	read(ctx context.Context, from int64, maxBytes int32) (batches []byte, start, end int64, err error)
}

// KeyDifference names a key whose last value differs between two brokers. Keys are users' data, so
// it has only offsets: those of the last values, −1 where the key has none.
type KeyDifference struct {
	Here  int64 `json:"here"`
	There int64 `json:"there"`
}

// outdated reports whether this side has a value that was deleted or overwritten on the other.
func (d *KeyDifference) outdated() bool { return d.Here >= 0 && (d.There < 0 || d.There > d.Here) }

// Offset returns the lower offset at which a side has a value.
func (d *KeyDifference) Offset() int64 {
	if d.outdated() {
		return d.Here
	}
	return d.There
}

// Describe says what both sides have. here and there name them.
func (d *KeyDifference) Describe(here, there string) string {
	value := func(offset int64) string {
		if offset < 0 {
			return "no value"
		}
		return fmt.Sprintf("the value at offset %d", offset)
	}
	return fmt.Sprintf("a key has %s on %s, and %s on %s", value(d.Here), here, value(d.There), there)
}

// keyed is a record with a key.
type keyed struct {
	offset    int64
	key       uint64 // its hash
	tombstone bool
}

// keyComparison compares the keys whose hash ends in the bits of part.
type keyComparison struct {
	logs       [2]keyLog // here and there
	seed       maphash.Seed
	limit      int                 // of keys
	mustFit    bool                // more keys end the comparison with errManyKeys
	mask, part uint64              // hash & mask == part
	rest       [][2]uint64         // masks and parts that are still to compare
	keys       map[uint64][2]int64 // offsets of the last values, −1 for none
}

// compareKeys returns a difference, nil if there is none. It prefers one that shows the log here to be outdated.
func compareKeys(ctx context.Context, here, there keyLog, limit int) (*KeyDifference, error) {
	return newKeyComparison(here, there, limit).run(ctx)
}

func newKeyComparison(here, there keyLog, limit int) *keyComparison {
	return &keyComparison{logs: [2]keyLog{here, there}, seed: maphash.MakeSeed(), limit: limit, rest: [][2]uint64{{}}}
}

func (c *keyComparison) run(ctx context.Context) (found *KeyDifference, err error) {
	for len(c.rest) > 0 && (found == nil || !found.outdated()) {
		c.mask, c.part, c.rest = c.rest[0][0], c.rest[0][1], c.rest[1:]
		d, err := c.comparePart(ctx)
		if err != nil {
			return nil, err
		}
		if d != nil {
			found = d
		}
	}
	return found, nil
}

func (c *keyComparison) comparePart(ctx context.Context) (*KeyDifference, error) {
	c.keys = make(map[uint64][2]int64)
	start, end, _, err := c.bounds(ctx)
	if err == nil {
		err = c.merge(ctx, start, end, c.remember)
	}
	if err != nil || len(c.keys) == 0 {
		return nil, err
	}
	if err := c.merge(ctx, start, end, c.noteValue); err != nil {
		return nil, err
	}

	maps.DeleteFunc(c.keys, func(_ uint64, values [2]int64) bool { return values[0] == values[1] })
	if err := c.forgetOverwritten(ctx, end); err != nil || len(c.keys) == 0 {
		return nil, err
	}

	_, _, later, err := c.bounds(ctx)
	if err == nil {
		err = c.merge(ctx, end, later, func(r keyed, _ [2]bool) { delete(c.keys, r.key) })
	}
	if err == nil {
		start, _, _, err = c.bounds(ctx)
	}
	if err != nil {
		return nil, err
	}
	return c.confirm(ctx, start)
}

// forgetOverwritten forgets the keys that either log has from an offset on. Unlike merge it waits for neither log.
func (c *keyComparison) forgetOverwritten(ctx context.Context, from int64) error {
	for _, l := range c.logs {
		if len(c.keys) == 0 {
			return nil
		}

		_, _, end, err := l.read(ctx, beyondEveryLog, 1)
		if err != nil {
			return err
		}

		cursor := keyCursor{c: c, log: l, from: from, to: end, maxBytes: copyBytes}
		for more := true; more && len(c.keys) > 0; cursor.records = nil {
			if more, err = cursor.fill(ctx); err != nil {
				return err
			}
			for _, r := range cursor.records {
				delete(c.keys, r.key)
			}
		}
	}
	return nil
}

// bounds returns the higher log start, the lower log end and the higher one.
func (c *keyComparison) bounds(ctx context.Context) (start, lowEnd, highEnd int64, err error) {
	var starts, ends [2]int64
	for side, l := range c.logs {
		if _, starts[side], ends[side], err = l.read(ctx, beyondEveryLog, 1); err != nil {
			return 0, 0, 0, err
		}
	}
	return max(starts[0], starts[1]), min(ends[0], ends[1]), max(ends[0], ends[1]), nil
}

func (c *keyComparison) remember(r keyed, in [2]bool) {
	if in[0] && in[1] {
		delete(c.keys, r.key)
		return
	}
	c.keys[r.key] = [2]int64{-1, -1}
	for len(c.keys) > c.limit { // leave half of the keys for later
		bit := c.mask + 1
		c.mask |= bit
		c.rest = append(c.rest, [2]uint64{c.mask, c.part | bit})
		maps.DeleteFunc(c.keys, func(key uint64, _ [2]int64) bool { return key&bit != 0 })
	}
}

func (c *keyComparison) noteValue(r keyed, in [2]bool) {
	values, remembered := c.keys[r.key]
	if !remembered {
		return
	}
	for side := range values {
		if in[side] && r.tombstone {
			values[side] = -1
		} else if in[side] {
			values[side] = r.offset
		}
	}
	c.keys[r.key] = values
}

// confirm returns a difference whose values are at or above start, and still there.
func (c *keyComparison) confirm(ctx context.Context, start int64) (*KeyDifference, error) {
	for _, outdated := range []bool{true, false} {
		for _, values := range c.keys {
			d := &KeyDifference{values[0], values[1]}
			if d.Here == d.There || max(d.Here, d.There) < start || d.outdated() != outdated {
				continue
			}
			if still, err := c.stillThere(ctx, values, start); still || err != nil {
				return d, err
			}
		}
	}
	return nil, nil
}

func (c *keyComparison) stillThere(ctx context.Context, values [2]int64, start int64) (bool, error) {
	for side, offset := range values {
		if offset < start {
			continue
		}
		one := keyCursor{c: c, log: c.logs[side], from: offset, to: offset + 1, maxBytes: 1}
		if there, err := one.fill(ctx); !there || err != nil {
			return false, err
		}
	}
	return true, nil
}

// merge calls visit for the records of both logs between two offsets, in order. in says which logs have the record.
func (c *keyComparison) merge(ctx context.Context, from, to int64, visit func(r keyed, in [2]bool)) error {
	var cursors [2]keyCursor
	for side, l := range c.logs {
		cursors[side] = keyCursor{c: c, log: l, from: from, to: to, maxBytes: copyBytes}
	}
	for {
		next := keyed{offset: to}
		for side := range cursors {
			if more, err := cursors[side].fill(ctx); err != nil {
				return err
			} else if more && cursors[side].records[0].offset < next.offset {
				next = cursors[side].records[0]
			}
		}
		if next.offset == to {
			return nil
		}
		var in [2]bool
		for side := range cursors {
			if k := &cursors[side]; len(k.records) > 0 && k.records[0].offset == next.offset {
				in[side], k.records = true, k.records[1:]
			}
		}
		if next.key&c.mask == c.part {
			visit(next, in)
		}
		if c.mustFit && len(c.rest) > 0 {
			return errManyKeys
		}
	}
}

// keyCursor reads the records of a log between two offsets, one batch at a time.
type keyCursor struct {
	c        *keyComparison
	log      keyLog
	from, to int64
	maxBytes int32
	batches  []byte
	records  []keyed
}

// fill reports whether there is a next record. It waits for a log that ends below to.
func (k *keyCursor) fill(ctx context.Context) (bool, error) {
	for empty := 0; len(k.records) == 0 && k.from < k.to; {
		if len(k.batches) > 0 {
			if err := k.takeBatch(); err != nil {
				return false, err
			}
			continue
		}
		batches, start, end, err := k.log.read(ctx, k.from, k.maxBytes)
		switch k.batches = batches; {
		case err != nil:
			return false, err
		case len(batches) > 0:
		case start > k.from:
			k.from = start
		case end > k.from && empty >= emptyReads: // compaction removed the rest
			k.from, empty = end, 0
		case !watch.Pause(ctx, minCopyPause):
			return false, context.Cause(ctx)
		case end > k.from:
			empty++
		}
	}
	return len(k.records) > 0, nil
}

func (k *keyCursor) takeBatch() error {
	b, rest, err := kafkawire.ParseBatch(k.batches)
	if err == nil && (!b.ChecksumOK() || partlog.LastOffset(b) < k.from) {
		err = kafkawire.ErrMalformed
	}
	if err == nil && !b.IsFiller() {
		err = kafkawire.VisitRecords(b, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
			if offset := b.BaseOffset() + int64(r.OffsetDelta); offset >= k.from && offset < k.to && r.Key != nil {
				k.records = append(k.records, keyed{offset, maphash.Bytes(k.c.seed, r.Key), r.Value == nil})
			}
			return true
		})
	}
	if err != nil {
		return fmt.Errorf("read the keys from offset %d on: %w", k.from, err)
	}
	k.batches, k.from = rest, partlog.LastOffset(b)+1
	return nil
}
