package sharepartition

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// An offset is never skipped just because the broker lacks it. A gap is trusted only below a batch that the broker returned, in
// a topic that may be compacted or was adopted with that gap, and if the applier considered the replica valid throughout. After an
// empty response, or if the broker's log starts too late, the read is retried.

var (
	errNotServed = errors.New("the broker's copy is not ready")
	errUndecided = errors.New("the broker shows a transaction as open that has ended")
)

type committedLog struct {
	topic         string
	end, readable int64
	gapsEnd       int64 // see fsm.AdoptedPartition.GapsEnd
}

func (p *partition) committedLog(committed bool) (log committedLog) {
	p.group.Read(func(s *fsm.Group) {
		if part := s.Partitions[p.tp]; part != nil {
			log = committedLog{part.Name, part.NextOffset, part.NextOffset, s.Topics[p.tp.Topic].Adopted.GapsEnd(p.tp.Partition)}
			if committed {
				log.readable = part.StableOffset()
			}
		}
	})
	return log
}

// arrival is a wait until the broker has an offset. The applier cannot cancel waits, so an idle partition's reads share one.
type arrival struct {
	done chan struct{}
	err  error
}

type logEnd struct {
	tp  fsm.TP
	end int64
}

func (p *partition) awaitVisible(ctx context.Context, end int64) error {
	arrivals := &p.m.arrivals
	k := logEnd{p.tp, end}
	found, waits := arrivals.LoadOrStore(k, &arrival{done: make(chan struct{})})
	a := found.(*arrival)
	if !waits {
		p.m.cfg.Applier.WhenVisible(p.tp, end, func(err error) {
			arrivals.Delete(k)
			a.err = err
			close(a.done)
		})
	}
	select {
	case <-a.done:
		return a.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// awaitReadable returns when the broker has the wanted offset, and with read_committed the markers that decide it.
func (p *partition) awaitReadable(w wanted) (committedLog, error) {
	for {
		log := p.committedLog(w.committed)
		if w.from < log.readable && w.committed {
			return log, p.awaitVisible(p.ctx, log.end)
		} else if w.from < log.readable {
			return log, p.awaitVisible(p.ctx, w.from+1)
		}
		if err := p.awaitVisible(p.ctx, log.end+1); err != nil {
			return log, err
		} else if log.topic == "" {
			return log, errNotServed
		}
	}
}

// read waits for an offset, and reads from there. It also returns how far it could have read. No lock is held.
func (p *partition) read(w wanted, bytes int32) (c *chunk, end int64, err error) {
	log, err := p.awaitReadable(w)
	if err != nil {
		return nil, 0, err
	}
	applier := p.m.cfg.Applier
	changes := applier.Changes().Get()
	end, before := applier.Served(p.tp)
	if end = min(end, log.readable); !before || end <= w.from {
		return nil, 0, errNotServed
	}
	var raw []byte
	var start int64
	statuses := broker.TxnStatuses{Decided: true}
	if had, _ := applier.Transactions(p.tp); had { // a broker without transactions may name no stable offset
		raw, start, statuses, err = p.m.cfg.Broker.RangeWithTxnStatus(p.ctx, log.topic, p.tp.Partition, w.from, end, bytes)
	} else {
		raw, start, err = p.m.cfg.Broker.Range(p.ctx, log.topic, p.tp.Partition, w.from, end, bytes)
	}
	switch _, after := applier.Served(p.tp); {
	case err != nil:
		return nil, 0, err
	case !after:
		return nil, 0, errNotServed
	case w.committed && !statuses.Decided:
		return nil, 0, errUndecided
	}
	gapsEnd := log.gapsEnd
	if applier.Compacted(p.tp.Topic) {
		gapsEnd = end
	}
	if start > w.from || applier.Changes().Get() != changes {
		gapsEnd = 0
	}
	c, err = chunkOf(raw, offsets{First: w.from, End: end}, &statuses, gapsEnd)
	return c, end, err
}

// These are about the memory of a chunk and of a piece, beside their batches.
const (
	chunkBytes = 256
	pieceBytes = 64
)

// chunkOf parses raw up to the first batch that is corrupt, out of range or after a gap that ends above gapsEnd.
func chunkOf(raw []byte, asked offsets, statuses *broker.TxnStatuses, gapsEnd int64) (*chunk, error) {
	c := &chunk{First: asked.First, End: asked.First, decided: statuses.Decided, bytes: chunkBytes + cap(raw)}
	for b := range kafkawire.WholeBatches(raw) {
		if !b.ChecksumOK() || b.Count() < 0 {
			break
		}
		o := b.Offsets()
		if o.End <= c.End || o.End > asked.End || o.First > max(c.End, gapsEnd) || o.First < c.End && c.End > c.First {
			break
		}
		if !b.IsControl() && !b.IsFiller() {
			batch := &stored{b, statuses.Of(b) == broker.Aborted}
			for _, records := range b.Occupied() {
				c.pieces = append(c.pieces, piece{records, batch})
				c.bytes += pieceBytes
			}
		}
		c.End = o.End
	}
	if c.End == c.First {
		return nil, fmt.Errorf("the broker returns no intact batch at offset %d", asked.First)
	}
	return c, nil
}
