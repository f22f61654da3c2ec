package saved

import (
	"context"
	"fmt"
	"slices"

	"lockstep/kafkawire"
)

// A gap in a peer's compacted log usually means that the records were overwritten or deleted, but the peer may also have lost
// them. A local record in such a gap is therefore saved if it is the last record of its key.

// findLastValues compares the keys, at most once. The comparison reads both logs in full, so it is deferred until it is needed.
func (c *comparison) findLastValues(ctx context.Context) error {
	if c.lastValues != nil {
		return nil
	}

	found, err := c.topic.OnlyHere(ctx, c.tp)
	if err != nil {
		return fmt.Errorf("compare the last values of its keys: %w", err)
	}
	c.lastValues = found
	return nil
}

// lastValuesOf returns a batch of those records in a peer's gap that are the last of their keys, nil if there are none. The
// batch's other records would bring old values back.
func (c *comparison) lastValuesOf(ctx context.Context, stored kafkawire.Batch, inGap []kafkawire.Record) (kafkawire.Batch, error) {
	if len(inGap) == 0 {
		return nil, nil
	}
	if err := c.findLastValues(ctx); err != nil {
		return nil, err
	}

	last := slices.DeleteFunc(inGap, func(r kafkawire.Record) bool {
		return !c.lastValues.Has(stored.BaseOffset() + int64(r.OffsetDelta))
	})
	switch len(last) {
	case 0:
		return nil, nil
	case int(stored.Count()):
		return stored, nil
	}
	return kafkawire.WithRecords(stored, last)
}

// unverifiedFrom returns the offset from which a partition must be searched. A served replica equals the committed log, so it can
// be skipped up to the first last value that the peer is missing.
func (c *comparison) unverifiedFrom(ctx context.Context) (int64, error) {
	if c.committed.Served == 0 {
		return 0, nil
	}
	if err := c.findLastValues(ctx); err != nil {
		return 0, err
	}

	if first, found := c.lastValues.First(); found {
		return min(first, c.committed.Served), nil
	}
	return c.committed.Served, nil
}
