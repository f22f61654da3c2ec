package repair

import (
	"context"
	"fmt"
	"hash/maphash"

	"lockstep/fsm/partlog"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// Brokers compact at their own times, so their logs differ in overwritten values and in tombstones. They must agree on each
// key's last value. Both logs are subsets of the committed log, so an offset identifies a value. They are compared while they
// grow and are cleaned:
//
//  1. Read both up to their common end E, and index the key and the offset of every record (keyindex.go).
//  2. Find the keys whose last values differ in that index. Usually there are none.
//  3. Read on to the current end of the longer log, and ignore the keys in that part. Only records up to that end
//     can have made a cleaner remove anything during the reads. The shorter log may not advance for as long
//     as a transaction is open, so it is waited for only if a key would differ otherwise.
//  4. A value that only one log has counts if that log still has it now. A cleaner removes a
//     value before its tombstone, which the reads may have missed.
//
// In a log with transactions only committed records count, and its stable offset is its end. No
// cleaner reads beyond that.
//
// A difference that is found is real. One is missed only if a read passes a value, and takes longer
// than delete.retention.ms to reach its tombstone.

// keyLog is one broker's log of a partition.
type keyLog interface {
	// read returns batches from an offset on, where the log starts, and up to where it is verified. If from is below start,
	// there are no batches.
	read(ctx context.Context, from int64, maxBytes int32) (batches []byte, start, end int64, err error)
}

// keyed is a record that has a key.
type keyed struct {
	offset    int64
	key       uint64 // its hash
	tombstone bool
	in        [2]bool // whether the local and the remote log have the record
}

// keyComparison compares the last values of the keys in two logs.
type keyComparison struct {
	logs    [2]keyLog // local and remote
	seed    maphash.Seed
	index   *keyIndex
	unequal bool  // a record was in one log only
	end     int64 // the common end, E
	lastGap int64 // the highest offset that was read, and at which neither log has a record
}

func newKeyComparison(here, there keyLog, index *keyIndex) *keyComparison {
	return &keyComparison{logs: [2]keyLog{here, there}, seed: maphash.MakeSeed(), index: index, lastGap: -1}
}

// differences runs all four steps of the comparison.
func (c *keyComparison) differences(ctx context.Context) (keyDifferences, error) {
	differs, err := c.narrow(ctx)
	if err != nil || !differs {
		return keyDifferences{end: c.end}, err
	}

	_, _, later, err := c.bounds(ctx)
	if err == nil {
		err = c.merge(ctx, c.end, later, c.forget)
	}
	if err != nil {
		return keyDifferences{}, err
	}
	return c.confirm(ctx)
}

// narrow reports whether the last values differ, below the common end, for any key that neither log has overwritten since.
func (c *keyComparison) narrow(ctx context.Context) (differs bool, err error) {
	var start int64
	if start, c.end, _, err = c.bounds(ctx); err != nil {
		return false, err
	}
	if err := c.merge(ctx, start, c.end, c.remember); err != nil || !c.unequal {
		return false, err
	}
	if differs, err := c.index.anyDiffers(ctx); err != nil || !differs {
		return false, err
	}

	if err := c.forgetOverwritten(ctx); err != nil {
		return false, err
	}
	return c.index.anyDiffers(ctx)
}

// forgetOverwritten forgets the keys that either log has above the common end. Unlike merge it waits for neither log.
func (c *keyComparison) forgetOverwritten(ctx context.Context) error {
	for _, l := range c.logs {
		_, _, end, err := l.read(ctx, beyondEveryLog, 1)
		if err != nil {
			return err
		}

		cursor := keyCursor{c: c, log: l, from: c.end, to: end, maxBytes: copyBytes}
		for more := true; more && c.index.err == nil; cursor.records = nil {
			if more, err = cursor.fill(ctx); err != nil {
				return err
			}
			for _, r := range cursor.records {
				c.forget(r)
			}
		}
	}
	return c.index.err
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

func (c *keyComparison) remember(r keyed) {
	c.unequal = c.unequal || r.in[local] != r.in[remote]
	c.index.add(r)
}

// forget adds a record from above the common end as the last record of both logs, so that its key no longer differs.
func (c *keyComparison) forget(r keyed) {
	r.in = [2]bool{true, true}
	c.index.add(r)
}

// eachDiffering calls visit for the keys whose last values differ above the present log start.
func (c *keyComparison) eachDiffering(ctx context.Context, visit func(lastRecords) error) error {
	start, _, _, err := c.bounds(ctx)
	if err != nil {
		return err
	}

	return c.index.eachDiffering(ctx, func(last lastRecords) error {
		if last = last.from(start); last.differ() {
			return visit(last)
		}
		return nil
	})
}

// confirm returns the differences whose values are still in the logs. It keeps the lowest offset of each kind, so that two peers
// which agree with each other produce the same differences. The keys arrive in random order, so few of them are the lowest so far
// and need a read.
func (c *keyComparison) confirm(ctx context.Context) (keyDifferences, error) {
	found := keyDifferences{end: c.end}
	err := c.eachDiffering(ctx, func(last lastRecords) error {
		d := last.difference()
		slot := found.slotFor(last, c.lastGap)
		if *slot != nil && (*slot).Offset() < d.Offset() {
			return nil
		}

		still, err := c.stillThere(ctx, last)
		if still {
			*slot = d
		}
		return err
	})
	if err != nil {
		return keyDifferences{}, err
	}
	return found, nil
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

// merge calls visit for the records of both logs between two offsets, in order.
func (c *keyComparison) merge(ctx context.Context, from, to int64, visit func(keyed)) error {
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

		for side := range cursors {
			if k := &cursors[side]; len(k.records) > 0 && k.records[0].offset == next.offset {
				next.in[side] = true
				k.records = k.records[1:]
			}
		}
		visit(next)
		if c.unequal && c.index.err != nil { // equal logs need no index
			return c.index.err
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
		k.c.index.checkRoom()
		batches, start, end, err := k.log.read(ctx, k.from, k.maxBytes)
		k.batches = batches
		switch {
		case err != nil:
			return false, err
		case len(batches) > 0:
		case start > k.from:
			k.from = start
		case end > k.from && empty >= emptyReads: // compaction removed the rest
			k.from = end
			empty = 0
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
				k.records = append(k.records, keyed{offset: offset, key: maphash.Bytes(k.c.seed, r.Key), tombstone: r.Value == nil})
			}
			return true
		})
	}
	if err != nil {
		return fmt.Errorf("read the keys from offset %d on: %w", k.from, err)
	}
	k.batches = rest
	k.from = partlog.LastOffset(b) + 1
	return nil
}
