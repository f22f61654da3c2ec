package saved

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

const readBytes = 1 << 20

// partitionSearch reads one partition of the local broker.
type partitionSearch struct {
	comparison
	search *Search

	next       int64 // the offset to read
	unreadable bool  // a part of the log was passed over

	records int64
	open    map[int64]int64 // by producer, the found records of a transaction that has not ended
	draft   *draft          // nil while nothing is written
}

func newPartitionSearch(s *Search, n int32, info broker.TopicInfo) *partitionSearch {
	c := comparison{topic: &s.topic, tp: fsm.TP{Topic: s.topic.ID, Partition: n}, isReplica: s.topic.IsReplica(info)}
	c.isCopy = c.isReplica && s.topic.IsCopy(info)
	return &partitionSearch{comparison: c, search: s, open: make(map[int64]int64)}
}

func (p *partitionSearch) read(ctx context.Context) error {
	start, end, err := p.topic.Broker.LogEnd(ctx, p.topic.Name, p.tp.Partition)
	if err != nil {
		return err
	}
	if end < p.next {
		return errReplicaChanged
	}

	p.committed, p.inCluster = p.topic.Partition(p.tp.Partition)
	p.next = max(p.next, start, min(p.committed.Served, end))
	defer p.forgetPeer()

	for p.next < end {
		batches, err := p.nextBatches(ctx, end)
		if err != nil {
			return err
		}
		if err := p.examine(ctx, batches); err != nil {
			return err
		}
	}

	// Damage alone is in the committed log, which the others have. Beside signs of another writer it may hide its records.
	if p.unreadable && p.search.mode == SaveFew && (p.records > 0 || end > p.committed.End) {
		return fmt.Errorf("%w, and cannot read all of partition %d: copy that partition's files; lockstep rebuild %s at this node then saves what is readable",
			ErrNeedsOperator, p.tp.Partition, p.topic.Name)
	}
	return nil
}

// nextBatches returns the next batches that the broker can read, none if there are no more. Behind damage it takes
// growing steps, and then bisects the last one.
func (p *partitionSearch) nextBatches(ctx context.Context, end int64) (batches []kafkawire.Batch, err error) {
	bad, good := p.next-1, end
	for step := int64(1); bad+1 < good; step = min(2*step, end) {
		at := bad + min(step, (good-bad)/2)
		got, err := p.batchesAt(ctx, at, end)
		if err != nil {
			return nil, err
		}

		if len(got) == 0 {
			bad = at
		} else {
			good, batches = at, got
		}
	}

	p.next = good
	for _, b := range batches {
		if b.ChecksumOK() {
			p.next = max(p.next, partlog.LastOffset(b)+1)
		} else { // its length in offsets may be wrong
			p.next = max(p.next, b.BaseOffset()) + 1
		}
	}
	p.next = min(max(p.next, good+1), end)
	return batches, nil
}

// batchesAt returns no batch if the log is damaged at that offset, or has no more.
func (p *partitionSearch) batchesAt(ctx context.Context, offset, end int64) (batches []kafkawire.Batch, err error) {
	raw, _, err := p.topic.Broker.Range(ctx, p.topic.Name, p.tp.Partition, offset, end, readBytes)
	if isDamage(err) { // it may lie in a later batch of the response
		raw, _, err = p.topic.Broker.Range(ctx, p.topic.Name, p.tp.Partition, offset, offset+1, 1)
	}

	switch {
	case isDamage(err):
		p.unreadable = true
		return nil, nil
	case errors.Is(err, broker.ErrNoBatch): // retention has passed the offset
		return nil, nil
	case err != nil:
		return nil, err
	}

	for len(raw) > 0 {
		b, rest, err := kafkawire.ParseBatch(raw)
		if err != nil {
			p.unreadable = true
			break
		}
		batches, raw = append(batches, b), rest
	}
	return batches, nil
}

func isDamage(err error) bool {
	if code, ok := errors.AsType[*broker.CodeError](err); ok {
		return code.Code == kerr.CorruptMessage.Code || code.Code == kerr.UnknownServerError.Code
	}
	return errors.Is(err, broker.ErrMalformed)
}

// examine keeps the batches that no other broker has, and the markers that end their transactions.
func (p *partitionSearch) examine(ctx context.Context, batches []kafkawire.Batch) error {
	var found []byte
	for _, b := range batches {
		if !b.ChecksumOK() {
			p.unreadable = true
			continue
		}

		unique, err := p.isUnique(ctx, b)
		if err != nil {
			return fmt.Errorf("compare offset %d of partition %d with another broker: %w", b.BaseOffset(), p.tp.Partition, err)
		}

		switch producer := b.ProducerID(); {
		case unique:
			p.records += int64(b.Count())
			if b.IsTransactional() {
				p.open[producer] += int64(b.Count())
			}
		case b.IsControl() && p.open[producer] > 0:
			if partlog.Of(b).Outcome == partlog.Abort {
				p.records -= p.open[producer]
			}
			delete(p.open, producer)
		default:
			continue
		}
		found = append(found, b...)
	}
	return p.search.write(p, found)
}
