package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"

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

// maxKeys bounds the remembered keys, to about 40 MiB. If more differ, the logs are read once for each slice of the key hash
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

// keyed is a record with a key.
type keyed struct {
	offset    int64
	key       uint64 // its hash
	tombstone bool
}

// keyComparison compares the keys whose hash ends in the bits of part.
type keyComparison struct {
	logs       [2]keyLog // local and remote
	seed       maphash.Seed
	limit      int         // of keys
	mustFit    bool        // more keys end the comparison with errManyKeys
	mask, part uint64      // hash & mask == part
	rest       [][2]uint64 // masks and parts that are still to compare
	keys       map[uint64]lastRecords
	end        int64 // the lowest at which a part's comparison has ended
	lastGap    int64 // the highest offset that was read, and at which neither log has a record
}

func newKeyComparison(here, there keyLog, limit int) *keyComparison {
	return &keyComparison{logs: [2]keyLog{here, there}, seed: maphash.MakeSeed(), limit: limit, rest: [][2]uint64{{}}, end: beyondEveryLog, lastGap: -1}
}

// differences takes all four steps.
func (c *keyComparison) differences(ctx context.Context) (found keyDifferences, err error) {
	err = c.eachPart(ctx, func(end int64) error {
		_, _, later, err := c.bounds(ctx)
		if err != nil {
			return err
		}
		if err := c.merge(ctx, end, later, func(r keyed, _ [2]bool) { delete(c.keys, r.key) }); err != nil {
			return err
		}
		return c.confirm(ctx, &found)
	})

	found.end = c.end
	return found, err
}

// eachPart narrows each part of the keys down to those whose last values differ below end, and that neither log has from there
// on. It calls differing if there are any.
func (c *keyComparison) eachPart(ctx context.Context, differing func(end int64) error) error {
	for len(c.rest) > 0 {
		c.mask, c.part, c.rest = c.rest[0][0], c.rest[0][1], c.rest[1:]

		end, err := c.narrow(ctx)
		if err == nil && len(c.keys) > 0 {
			err = differing(end)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *keyComparison) narrow(ctx context.Context) (end int64, err error) {
	c.keys = make(map[uint64]lastRecords)
	start, end, _, err := c.bounds(ctx)
	if err == nil {
		c.end = min(c.end, end)
		err = c.merge(ctx, start, end, c.remember)
	}
	if err != nil || len(c.keys) == 0 {
		return 0, err
	}
	if err := c.merge(ctx, start, end, c.noteRecord); err != nil {
		return 0, err
	}

	maps.DeleteFunc(c.keys, func(_ uint64, last lastRecords) bool { return !last.differ() })
	return end, c.forgetOverwritten(ctx, end)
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
	c.keys[r.key] = noRecords
	for len(c.keys) > c.limit { // leave half of the keys for later
		bit := c.mask + 1
		c.mask |= bit
		c.rest = append(c.rest, [2]uint64{c.mask, c.part | bit})
		maps.DeleteFunc(c.keys, func(key uint64, _ lastRecords) bool { return key&bit != 0 })
	}
}

func (c *keyComparison) noteRecord(r keyed, in [2]bool) {
	last, remembered := c.keys[r.key]
	if !remembered {
		return
	}

	for side, has := range in {
		if has {
			last.offset[side], last.tombstone[side] = r.offset, r.tombstone
		}
	}
	c.keys[r.key] = last
}

// confirm adds the differences whose values are still there. It keeps the lowest of each kind, so that two peers which agree
// with each other show the same ones.
func (c *keyComparison) confirm(ctx context.Context, found *keyDifferences) error {
	start, _, _, err := c.bounds(ctx)
	if err != nil {
		return err
	}

	var differing []lastRecords
	for _, last := range c.keys {
		if last = last.from(start); last.differ() {
			differing = append(differing, last)
		}
	}
	slices.SortFunc(differing, func(a, b lastRecords) int { return cmp.Compare(a.difference().Offset(), b.difference().Offset()) })

	for _, last := range differing {
		d, slot := last.difference(), found.slotFor(last, c.lastGap)
		if *slot != nil && (*slot).Offset() < d.Offset() {
			continue
		}

		still, err := c.stillThere(ctx, last)
		if err != nil {
			return err
		}
		if still {
			*slot = d
		}
	}
	return nil
}

func (c *keyComparison) stillThere(ctx context.Context, last lastRecords) (bool, error) {
	for side, l := range c.logs {
		offset := last.value(side)
		if offset < 0 {
			continue
		}
		one := keyCursor{c: c, log: l, from: offset, to: offset + 1, maxBytes: 1}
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
		if next.offset > from {
			c.lastGap = max(c.lastGap, next.offset-1)
		}
		if next.offset == to {
			return nil
		}
		from = next.offset + 1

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
