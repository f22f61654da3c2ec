package sharepartition

import (
	"context"

	"lockstep/fsm"
	"lockstep/fsm/sharestate"
	"lockstep/internal/groups/deadletter"
	"lockstep/kafkawire"
)

const (
	// copyBytes is how much a round copies. The record that passes it is the last.
	copyBytes = 1 << 20
	// copyReadBytes is small, because rejected records may lie far apart.
	copyReadBytes = 128 << 10
	// maxInflatedBytes bounds what is decompressed of a batch. One of 1 MiB may hold a record of 1 GiB.
	maxInflatedBytes = 32 << 20
)

// copier gives letters, which are sorted by offset, the keys and values of their records.
type copier struct {
	rest []deadletter.Letter // whose records were not looked for yet
	room int
}

// withCopies returns the first letters with their records, at least one unless it fails. A letter stays without a copy only
// if its record is too large, or known to be gone by the rules of read.go.
func (w *letterWriter) withCopies(letters []deadletter.Letter) (ready []deadletter.Letter, err error) {
	ctx, cancel := context.WithTimeout(w.m.ctx, stepTimeout)
	defer cancel()

	c := copier{rest: letters, room: copyBytes}
	w.read(func(p *fsm.Partition, _ *sharestate.SharePartition) { c.skipBelow(p.LogStart) })

	log := &partition{m: w.m, tp: w.key.TP, group: w.group, ctx: ctx}
	for c.wantsMore() && err == nil {
		err = c.readNext(log)
	}
	return letters[:len(letters)-len(c.rest)], err
}

func (c *copier) wantsMore() bool { return len(c.rest) > 0 && c.room > 0 }

func (c *copier) skipBelow(offset int64) {
	for c.wantsMore() && c.rest[0].Offset < offset {
		c.rest = c.rest[1:]
	}
}

func (c *copier) readNext(log *partition) error {
	read, _, err := log.read(wanted{from: c.rest[0].Offset}, copyReadBytes)
	if err != nil {
		return err
	}

	for _, p := range read.pieces {
		if c.wantsMore() && c.rest[0].Offset < p.End {
			c.copyFrom(p.batch.Batch)
			c.skipBelow(p.batch.Offsets().End)
		}
	}

	c.skipBelow(read.End)
	return nil
}

func (c *copier) copyFrom(b kafkawire.Batch) {
	// The checksum is right, so a retry would fail at the same record. The letters from there on go without a copy.
	_ = kafkawire.VisitRecords(b, maxInflatedBytes, func(r kafkawire.Record) bool {
		offset := b.BaseOffset() + int64(r.OffsetDelta)
		c.skipBelow(offset)

		if c.wantsMore() && c.rest[0].Offset == offset {
			l := &c.rest[0]
			l.Key = r.Key
			l.Value = r.Value
			l.Copied = true

			c.rest = c.rest[1:]
			c.room -= len(r.Payload)
		}
		return c.wantsMore()
	})
}
