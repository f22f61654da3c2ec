package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// Before a compacted replica is deleted, the node looks for last records of keys that a peer is missing. This is necessary because
// a gap in the peer's log may be lost data rather than the work of its log cleaner.

// maxOffsetRanges bounds the memory of Offsets, to 16 MiB.
const maxOffsetRanges = 1 << 20

// Offsets is a set of offsets. The zero value is empty.
type Offsets struct{ ranges []offsetRange }

// offsetRange is [from, to).
type offsetRange struct{ from, to int64 }

// Add adds the offsets in [from, to). If the set has too many ranges, it becomes one range that covers them all.
func (o *Offsets) Add(from, to int64) {
	if from >= to {
		return
	}

	o.ranges = append(o.ranges, offsetRange{from, to})
	if len(o.ranges) < maxOffsetRanges {
		return
	}
	o.sort()
	if len(o.ranges) > maxOffsetRanges/2 {
		o.ranges = []offsetRange{{o.ranges[0].from, o.ranges[len(o.ranges)-1].to}}
	}
}

// sort also joins the ranges that touch.
func (o *Offsets) sort() {
	slices.SortFunc(o.ranges, func(a, b offsetRange) int { return cmp.Compare(a.from, b.from) })

	joined := o.ranges[:0]
	for _, r := range o.ranges {
		if last := len(joined) - 1; last >= 0 && r.from <= joined[last].to {
			joined[last].to = max(joined[last].to, r.to)
		} else {
			joined = append(joined, r)
		}
	}
	o.ranges = joined
}

// Has reports whether the set has an offset. Ranges must have been added in ascending order.
func (o *Offsets) Has(offset int64) bool {
	i := sort.Search(len(o.ranges), func(i int) bool { return o.ranges[i].to > offset })
	return i < len(o.ranges) && o.ranges[i].from <= offset
}

// First returns the lowest offset, if there is one.
func (o *Offsets) First() (offset int64, found bool) {
	if len(o.ranges) == 0 {
		return 0, false
	}
	return o.ranges[0].from, true
}

// OnlyHere returns the offsets at which the local broker has a key's last value that a peer is missing, or a tombstone for a value
// that the peer still has. The result includes the offsets that could not be compared. stale means that the replica has missed a
// part of the log, which may have held tombstones. Any goroutine may call it.
func (f *Fetcher) OnlyHere(ctx context.Context, p KeySource, stale bool) (*Offsets, error) {
	if !p.Gaps().Anywhere {
		return new(Offsets), nil
	}

	peers := f.peerTrusts(ctx, p.TP(), p.Trust().preferredFirst(f.cfg.Peers.Sources(p.TP())))
	if len(peers) == 0 {
		return nil, errors.New(noCompletePeer)
	}

	// A trusted peer is not sufficient. The local replica must be trusted too, or be stale, which explains its extra values.
	_, serves := p.ServedEnd()
	own := p.Trust().report()
	if peers[0].trusted() && serves && own.trusted() {
		return new(Offsets), nil
	}

	found := new(Offsets)
	var here keyLog = localKeys{f.cfg.Broker, p, f.limiter, false}
	if !serves {
		here = &unservedKeys{broker: f.cfg.Broker, p: p, limiter: f.limiter, unread: found}
	}

	var peerIsWrong bool
	err := f.inTurn(ctx, p, peers[0].node, here, peerKeys{f, p.TP(), peers[0].node, f.limiter}, func(c *keyComparison) (err error) {
		peerIsWrong, err = c.addOnlyHere(ctx, found)
		return err
	})
	if stale && peers[0].trusted() && !own.disputed && !peerIsWrong {
		return new(Offsets), err
	}

	found.sort()
	return found, err
}

// addOnlyHere adds the last records that only the local log has. It reports whether the peer still has an older value of such a key.
func (c *keyComparison) addOnlyHere(ctx context.Context, to *Offsets) (older bool, err error) {
	if differs, err := c.narrow(ctx); err != nil || !differs {
		return false, err
	}

	err = c.eachDiffering(ctx, func(last lastRecords) error {
		if last.newer() == local {
			to.Add(last.offset[local], last.offset[local]+1)
			older = older || last.value(remote) >= 0
		}
		return nil
	})
	return older, err
}

// unservedKeys is the keyLog of a local log that may be damaged or contain another program's batches. It returns only the records
// that nodes wrote.
type unservedKeys struct {
	broker  CopyBroker
	p       KeySource
	limiter *rateLimiter
	unread  *Offsets // gets the offsets of damage, and those of open transactions
	step    int64    // offsets skipped after the last failed read; 0: the last read succeeded
}

func (u *unservedKeys) read(ctx context.Context, from int64, maxBytes int32) (batches []byte, start, end int64, err error) {
	_, logEnd, err := u.broker.LogEnd(ctx, u.p.Topic(), u.p.TP().Partition)
	if err != nil {
		return nil, 0, 0, err
	}

	a, err := readLocal(ctx, u.broker, u.p, from, logEnd, maxBytes)
	if IsDamage(err) { // it may lie in a later batch of the response
		a, err = readLocal(ctx, u.broker, u.p, from, min(from+1, logEnd), 1)
		a.end = logEnd
	}
	switch {
	case IsDamage(err), errors.Is(err, broker.ErrNoBatch) && a.start <= from:
		return nil, u.skip(from, logEnd), logEnd, nil
	case err != nil && !errors.Is(err, broker.ErrNoBatch):
		return nil, 0, 0, err
	}

	raw, start, end := a.committed()
	if err == nil {
		u.unread.Add(end, logEnd)
	}

	batches = u.intact(raw, from, logEnd)
	if len(batches) == 0 && len(raw) > 0 {
		return nil, u.skipBatch(raw, from, logEnd), end, nil
	}

	u.step = 0
	return batches, start, end, u.limiter.takeInBulk(ctx, int64(len(a.batches)))
}

// intact returns the batches before the first damaged one. It removes the records from batches that other programs wrote.
func (u *unservedKeys) intact(raw []byte, from, end int64) (batches []byte) {
	for b := range kafkawire.WholeBatches(raw) {
		if !b.ChecksumOK() || partlog.LastOffset(b) < from || partlog.LastOffset(b) >= end {
			break
		}

		if partlog.Foreign(u.p.TP().Topic, b) == "" {
			batches = append(batches, b...)
		} else {
			batches = kafkawire.AppendEmptied(batches, b)
		}
		from = partlog.LastOffset(b) + 1
	}
	return batches
}

// skipBatch returns the offset after a damaged batch. It uses the batch's header if the offsets in it are plausible.
func (u *unservedKeys) skipBatch(raw []byte, from, end int64) int64 {
	b, _, err := kafkawire.ParseBatch(raw)
	if err != nil || partlog.LastOffset(b) < from || partlog.LastOffset(b) >= end {
		return u.skip(from, end)
	}

	u.unread.Add(from, partlog.LastOffset(b)+1)
	return partlog.LastOffset(b) + 1
}

// skip returns the offset at which to continue after damage. The step doubles, because the extent of the damage is unknown.
func (u *unservedKeys) skip(from, end int64) int64 {
	u.step = max(1, 2*u.step)
	to := min(from+u.step, end)

	u.unread.Add(from, to)
	return to
}

// IsDamage reports whether a read has failed because of what the broker has stored.
func IsDamage(err error) bool {
	if code, ok := errors.AsType[*broker.CodeError](err); ok {
		return code.Code == kerr.CorruptMessage.Code || code.Code == kerr.UnknownServerError.Code
	}
	return errors.Is(err, broker.ErrMalformed)
}
